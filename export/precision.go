package export

import (
	"errors"
	"fmt"
	"runtime/debug"
	"slices"

	"carillon/export/gguf"
	"carillon/internal/safetensors"
	"carillon/model/precision"
)

// maxLost is the largest share of the training's update that a default type may lose.
const maxLost = 0.1

// Precision says in which type a model's weights were written, and what that has cost. It is zero if there was nothing to decide.
type Precision struct {
	Dtype string  // for a GGUF export, the type of that file
	Named bool    // whether the user has named the type
	Lost  float64 // the estimated share of the update that rounding has lost (run/FORMAT.md#the-type-of-the-weights)

	// Rejected is the widest type that would have lost too much, if any, and RejectedLost is its share in the tensors that were
	// measured until it was rejected.
	Rejected     string
	RejectedLost float64

	Unmeasured error // why the loss is unknown
}

// Note tells the user which type was chosen, and why. It returns "" if the user knows that already.
func (p Precision) Note() string {
	switch {
	case p.Unmeasured != nil && p.Named:
		return fmt.Sprintf("what rounding to %s loses was not measured: %v", p.Dtype, p.Unmeasured)
	case p.Unmeasured != nil:
		return fmt.Sprintf("chose %s for the weights, because what a smaller type loses cannot be measured: %v", p.Dtype, p.Unmeasured)
	case p.Named || p.Dtype == "":
		return ""
	case p.Rejected != "":
		return fmt.Sprintf("chose %s for the weights, because rounding to %s could lose %.0f %% of what was learned",
			p.Dtype, p.Rejected, 100*p.RejectedLost)
	}
	return fmt.Sprintf("chose %s for the weights, which keeps an estimated %.0f %% of what was learned", p.Dtype, 100*(1-p.Lost))
}

// Warning returns "" unless the user has named a type that loses more than a default may.
func (p Precision) Warning() string {
	if p.Lost <= maxLost {
		return ""
	}
	return fmt.Sprintf("rounding to %s could lose up to %.0f %% of what was learned; evaluate the model, or use the default type",
		p.Dtype, 100*p.Lost)
}

func setFloat32(infos []safetensors.Info) {
	for i, t := range infos {
		if !t.IsVerbatim() {
			infos[i].DType = safetensors.F32
		}
	}
}

// weightType is a type in which a model's weights can be written.
type weightType struct {
	name string
	// round rounds consecutive values of a tensor in place. It is nil if the type holds every float32.
	round func(t safetensors.Info, x []float32)
}

// storedTypes returns the types that the tensors have, as one type, and then float32 unless that is the same.
func storedTypes(infos []safetensors.Info) []weightType {
	exact := weightType{name: "float32"}
	rounded := slices.DeleteFunc(slices.Clone(infos), func(t safetensors.Info) bool { return t.DType == safetensors.F32 || t.IsVerbatim() })
	if len(rounded) == 0 {
		return []weightType{exact}
	}

	formats := map[safetensors.DType]precision.Format{
		safetensors.F32: precision.Float32, safetensors.F16: precision.Float16, safetensors.BF16: precision.BFloat16,
	}
	round := func(t safetensors.Info, x []float32) { formats[t.DType].Round(x) }
	return []weightType{{name: dtypeName(rounded), round: round}, exact}
}

// ggufTypes returns the named type of a GGUF file, or else all types, from the smallest.
func ggufTypes(named string) (types []weightType) {
	for _, name := range gguf.Types {
		if named != "" && named != name {
			continue
		}

		w := weightType{name: name}
		if name != gguf.Exact {
			w.round = func(t safetensors.Info, x []float32) { gguf.Round(name, t.Shape, x) }
		}
		types = append(types, w)
	}
	return types
}

// A typeChoice says among which types an export chooses.
type typeChoice struct {
	types []weightType // from the smallest; the last must be exact
	named bool         // the user has named the first type, so it is chosen in any case

	// ofTensors says that the first type is the one in which the tensors are written, as opposed to that of a later conversion.
	ofTensors bool
}

// storedChoice is the choice between the types that the tensors have and float32.
func storedChoice(infos []safetensors.Info, named bool) typeChoice {
	return typeChoice{types: storedTypes(infos), named: named, ofTensors: true}
}

// ggufChoice is the choice of a GGUF file's type. named may be "".
func ggufChoice(named string) typeChoice {
	return typeChoice{types: ggufTypes(named), named: named != ""}
}

// errTypeRejected ends the writing of weights whose type loses too much.
var errTypeRejected = errors.New("the type of the weights loses too much")

// write writes the weights to dir, which has their config.json, and returns the first type that keeps enough of the update. It
// measures the tensors as they are written, so that each is computed once. If their own type loses too much, it starts over in
// float32.
func (u update) write(dir string, maxSize int64, choice typeChoice) (p Precision, err error) {
	types := choice.types
	if choice.named {
		types = types[:1]
	}
	if types[0].round == nil {
		return Precision{Dtype: types[0].name, Named: choice.named}, writeModel(dir, u.tensors, maxSize, u.value)
	}

	m := u.newMeter(types)
	defer func() { err = errors.Join(err, m.close()) }()

	err = writeModel(dir, u.tensors, maxSize, func(t safetensors.Info, dst []float32) error {
		if err := u.value(t, dst); err != nil {
			return err
		}

		m.add(t, dst)
		if choice.ofTensors && !choice.named && m.rejectsFirstType() {
			return errTypeRejected
		}
		return nil
	})

	p = m.precision(choice.named)
	if !errors.Is(err, errTypeRejected) {
		return p, err
	}

	debug.FreeOSMemory() // The second attempt allocates a buffer as large as the first one's.
	setFloat32(u.tensors)
	if err := markFloat32(dir); err != nil {
		return p, err
	}
	return p, writeModel(dir, u.tensors, maxSize, u.value)
}

// precision returns the first of the meter's types that keeps enough of what it has measured.
func (m *meter) precision(named bool) Precision {
	if m.err != nil {
		return Precision{Dtype: m.types[len(m.types)-1].name, Named: named, Unmeasured: m.err}
	}

	p := Precision{Dtype: m.types[0].name, Named: named, Lost: m.tallies[0].lost()}
	for i := 1; i < len(m.types) && p.Lost > maxLost; i++ {
		p = Precision{Dtype: m.types[i].name, Lost: m.tallies[i].lost(), Rejected: p.Dtype, RejectedLost: p.Lost}
	}
	return p
}
