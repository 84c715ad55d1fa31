package methods

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/nn"
)

// The experts and most routers are plain parameters in transformers 5, so PEFT selects them with target_parameters.

var (
	expertsParameter = regexp.MustCompile(`\.experts\.(` + nn.ExpertsGateUp + `|` + nn.ExpertsDown + `)$`)
	routerParameter  = regexp.MustCompile(`\.(gate|router|router\.proj)\.weight$`)
)

// TrainExperts is the setting that gives LoRA to all experts.
const TrainExperts = "lora.target_parameters: [" + nn.ExpertsGateUp + ", " + nn.ExpertsDown + "]"

// IsExperts reports whether a parameter has a matrix for each expert.
func IsExperts(name string) bool { return expertsParameter.MatchString(name) }

func (l LoRA) targetsParameter(name string) bool {
	return selection{names: l.TargetParameters}.has(name) && (IsExperts(name) || routerParameter.MatchString(name))
}

// checkParameters returns the parameters that target_parameters selects, or an error if an entry selects none.
func (l LoRA) checkParameters(parameters []string) (selected []string, _ error) {
	selected = slices.DeleteFunc(slices.Clone(parameters), func(name string) bool { return !l.targetsParameter(name) })

	for _, entry := range l.TargetParameters {
		if slices.ContainsFunc(selected, func(name string) bool { return endsIn(name, entry) }) {
			continue
		}

		router := slices.IndexFunc(parameters, routerParameter.MatchString)
		if router < 0 {
			return nil, fmt.Errorf("lora.target_parameters has %q, but the model has no experts; use lora.target_modules", entry)
		}
		return nil, fmt.Errorf("lora.target_parameters: %q matches no experts or router; expected %s, %s or %s",
			entry, nn.ExpertsGateUp, nn.ExpertsDown, routerParameter.FindString(parameters[router])[1:])
	}

	if i := slices.IndexFunc(selected, l.trainsWhole); i >= 0 {
		return nil, fmt.Errorf("lora.target_parameters and lora.modules_to_save both select %s; expected one of them", selected[i])
	}
	return selected, nil
}

// wrapperOf returns the module under which PEFT saves the correction of a parameter. It wraps a module once for each of its
// targets, so the first of two lies in the base_layer of the second.
func (l LoRA) wrapperOf(parameter string) string {
	module := parameter[:strings.LastIndex(parameter, ".")]
	if endsIn(parameter, nn.ExpertsGateUp) && l.targetsParameter(module+"."+nn.ExpertsDown) {
		return module + ".base_layer"
	}
	return module
}

// TargetAt returns the parameter whose correction is saved under a module's path, or the path if the module itself is the target.
// Rank and Scale expect that name.
func (l LoRA) TargetAt(path string) string {
	for _, name := range []string{nn.ExpertsGateUp, nn.ExpertsDown, "weight"} {
		parameter := strings.TrimSuffix(path, ".base_layer") + "." + name
		if l.targetsParameter(parameter) && l.wrapperOf(parameter) == path {
			return parameter
		}
	}
	return path
}

// ExpertLinear adds a correction to each of E targeted experts. As in PEFT, A is [E·R, in], and B is [out, R·E].
func (l LoRA) ExpertLinear(p nn.Params, routing nn.Routing, x, w *Node) *Node {
	name := p.Path()
	y := routing.MatT(x, w)
	if !l.targetsParameter(name) {
		return y
	}

	experts := w.Shape().Dim(0)
	out := w.Shape().Dim(1)
	in := w.Shape().Dim(2)
	r := l.checkedRank(name, in, out)

	key := peftPrefix + l.wrapperOf(name)
	a := Reshape(p.Trainable(key+".lora_A.weight", l.initOfA(r, in), experts*r, in), experts, r, in)
	b := Reshape(p.Trainable(key+".lora_B.weight", nn.Zero, out, r*experts), out, r, experts)

	low := nn.Keep(routing.MatT(x, a))
	return Add(y, routing.MatT(MulScalar(low, l.Scale(name)), TransposeAllAxes(b, 2, 0, 1)))
}

// mergeExperts adds each expert's correction to its matrix in w [E, out, in].
func (l LoRA) mergeExperts(w Tensor, trained map[string]Tensor) (used []string, err error) {
	key := peftPrefix + l.wrapperOf(w.Name)
	a := trained[key+".lora_A.weight"]
	b := trained[key+".lora_B.weight"]
	r := l.Rank(w.Name)

	fits := len(w.Shape) == 3 && correctionFits(Tensor{Shape: w.Shape[1:]}, a, b, false) && a.Shape[0] == w.Shape[0]*r
	if !fits {
		return nil, misfitError(w, a, b)
	}

	experts := w.Shape[0]
	out := w.Shape[1]
	in := w.Shape[2]

	for e := range experts {
		ownA := Tensor{Shape: []int{r, in}, Data: a.Data[e*r*in:][:r*in]}
		ownB := Tensor{Shape: []int{out, r}, Data: make([]float32, out*r)}
		for i := range ownB.Data {
			ownB.Data[i] = b.Data[i*experts+e]
		}

		addLoRA(Tensor{Data: w.Data[e*out*in:][:out*in]}, ownA, ownB, l.Scale(w.Name), nil, false)
	}
	return []string{a.Name, b.Name}, nil
}
