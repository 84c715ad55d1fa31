package export

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/checkpoint"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/model"
	"carillon/nn"
)

// InitWeights are the initial weights of a job with init_from: an adapter's trainable parameters in one file, which is
// the same whichever library wrote the adapter.
type InitWeights struct {
	// File is the contents of a float32 safetensors file, with the names that the job trains. If it is empty, the job
	// starts from its method's initial values.
	File string
	// SHA256 is the hash of File in hex, which the recipe calls init_sha256.
	SHA256 string
	// BaseBits is the number of bits to which the base model was quantized when the adapter was trained, or 0 if it was not.
	BaseBits int
	// Note tells the user why the job does not start from the adapter's head. It may be empty.
	Note string
}

// InheritSection fills in the method's recipe section, such as lora, from the init_from adapter. A section that the
// recipe already contains is kept. baseDir is the base model's directory.
func InheritSection(tuning job.Tuning, baseDir string) (job.Tuning, error) {
	if tuning.InitFrom == "" {
		return tuning, nil
	}

	info, _, err := OpenInitFrom(tuning, baseDir)
	if err != nil {
		return tuning, err
	}

	return tuning.WithSectionsOf(info.Tuning), nil
}

// OpenInitFrom opens the init_from adapter, which must use the same method as the job.
func OpenInitFrom(tuning job.Tuning, baseDir string) (AdapterInfo, []safetensors.Tensor, error) {
	info, tensors, err := openRenamed(tuning.InitFrom, baseDir)
	if err != nil {
		return info, nil, fmt.Errorf("init_from: %w", err)
	}
	if info.Method != tuning.Method {
		return info, nil, fmt.Errorf("init_from: %s is an adapter of method %s; set method: %[2]s, not %s",
			tuning.InitFrom, info.Method, tuning.Method)
	}
	return info, tensors, nil
}

// LoadInitWeights returns a job's initial weights, from its init_from adapter. The adapter must have all of the job's
// trainable parameters in the same shapes, and its configuration must agree with the recipe's. base is the hash of the
// job's base model.
//
// A classifier's head is the exception. The job starts with a new head if the adapter has none, or if the adapter's
// head predicts different classes, or regression targets on a different scale.
func LoadInitWeights(settings model.Settings, base [sha256.Size]byte, trainables []checkpoint.Param) (InitWeights, error) {
	if settings.InitFrom == "" {
		return InitWeights{}, nil
	}

	info, tensors, err := OpenInitFrom(settings.Tuning, settings.BaseModel)
	if err != nil {
		return InitWeights{}, err
	}
	if err := info.CheckBase(settings.BaseModel, base); err != nil {
		return InitWeights{}, fmt.Errorf("init_from: %s: %w", settings.InitFrom, err)
	}

	weights, err := newInitWeights(settings, info, tensors, trainables)
	if err != nil {
		return InitWeights{}, fmt.Errorf("init_from: %s: %w", settings.InitFrom, err)
	}
	weights.BaseBits = info.BaseBits
	return weights, nil
}

func newInitWeights(
	settings model.Settings, info AdapterInfo, tensors []safetensors.Tensor, trainables []checkpoint.Param,
) (w InitWeights, err error) {
	if settings.Prefix != nil && settings.Prefix.PrefixProjection {
		return w, fmt.Errorf("it holds a prefix without its projection network; remove prefix.prefix_projection")
	}

	tensors, trainables, w.Note = matchHead(settings, info.Settings, tensors, trainables)
	if err := CheckFit(tensors, trainables); err != nil {
		return w, fmt.Errorf("it does not fit base_model %s (it names %q as its base): %w", settings.BaseModel, info.Base, err)
	}
	if err := checkSameSection(settings.Tuning, info.Tuning, tensors); err != nil {
		return w, err
	}

	if w.File, w.SHA256, err = EncodeInitFile(tensors); err != nil {
		return w, err
	}
	if settings.InitSHA256 != "" && settings.InitSHA256 != w.SHA256 {
		return w, fmt.Errorf("it has SHA-256 %s, and init_sha256 is %s; remove the key to use this adapter", w.SHA256, settings.InitSHA256)
	}
	return w, nil
}

// EncodeInitFile encodes an adapter's tensors as InitWeights.File, and also returns that file's SHA-256 in hex.
func EncodeInitFile(tensors []safetensors.Tensor) (file, sum string, err error) {
	var b strings.Builder
	if err := safetensors.Write(&b, safetensors.F32, tensors); err != nil {
		return "", "", err
	}

	h := sha256.Sum256([]byte(b.String()))
	return b.String(), hex.EncodeToString(h[:]), nil
}

// matchHead decides whether the job can start from the adapter's head. from and tensors describe the adapter, and
// settings and trainables the job. If the head fits, both lists are returned unchanged. Otherwise they are returned
// without the head, so that the job initializes a new one, together with a note for the user.
func matchHead(
	settings model.Settings, from Settings, tensors []safetensors.Tensor, trainables []checkpoint.Param,
) ([]safetensors.Tensor, []checkpoint.Param, string) {
	adapterHead, tensorsWithoutHead := splitHead(tensors)
	var jobHead, trainablesWithoutHead []checkpoint.Param
	for _, p := range trainables {
		if methods.InHead(p.Name) {
			jobHead = append(jobHead, p)
		} else {
			trainablesWithoutHead = append(trainablesWithoutHead, p)
		}
	}

	samePooling := from.Input.Embeddings == 0 || from.Pooling == settings.Pooling
	sameInput := from.Input.Embeddings == settings.Input.Embeddings && samePooling
	sameShapes := CheckFit(adapterHead, jobHead) == nil
	if sameShapes && sameLabels(from.Labels, settings.Labels) && sameInput && !settings.NewHead {
		return tensors, trainables, ""
	}

	var note string
	switch {
	case len(adapterHead) == 0:
		note = fmt.Sprintf("%s has no head: the job starts with a new one", settings.InitFrom)
	case len(jobHead) == 0:
		note = fmt.Sprintf("the head of %s is not used: the job has none", settings.InitFrom)
	case !sameInput:
		note = fmt.Sprintf("the head of %s is not used: it is for another pooling, or another number of texts", settings.InitFrom)
	case settings.NewHead && from.TaskType.Output() == tasks.Number:
		note = fmt.Sprintf("the head of %s is not used: its predictions are in a different unit than these targets", settings.InitFrom)
	default:
		note = fmt.Sprintf("the head of %s is not used: it is for labels %q, and the job's for %q",
			settings.InitFrom, from.Labels, settings.Labels)
	}
	return tensorsWithoutHead, trainablesWithoutHead, note
}

// sameLabels reports whether a head with headLabels can predict wantLabels. A placeholder such as LABEL_0 matches any
// name, and a head without labels always matches.
func sameLabels(headLabels, wantLabels []string) bool {
	if len(headLabels) > 0 && len(headLabels) != len(wantLabels) {
		return false
	}

	for i, label := range headLabels {
		if label != wantLabels[i] && label != fmt.Sprintf("LABEL_%d", i) {
			return false
		}
	}
	return true
}

// CheckFit returns nil if tensors and trainables have the same names and shapes. Otherwise the error lists differences.
func CheckFit(tensors []safetensors.Tensor, trainables []checkpoint.Param) error {
	given := make(map[string]safetensors.Tensor, len(tensors))
	for _, t := range tensors {
		given[t.Name] = t
	}

	var problems []string
	for _, p := range trainables {
		t, ok := given[p.Name]
		delete(given, p.Name)
		if !ok {
			problems = append(problems, p.Name+" is missing")
		} else if !slices.Equal(t.Shape, p.Shape) {
			problems = append(problems, fmt.Sprintf("%s is %v, expected %v", p.Name, t.Shape, p.Shape))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		problems = append(problems, name+" is not trained")
	}

	const maxListed = 3
	if more := len(problems) - maxListed; more > 0 {
		problems = append(problems[:maxListed], fmt.Sprintf("and %d more", more))
	}
	if problems == nil {
		return nil
	}
	return fmt.Errorf("%s", strings.Join(problems, "; "))
}

// checkSameSection returns an error if the same tensors would compute different results under the job's configuration
// (ours) and the adapter's (theirs).
func checkSameSection(ours, theirs job.Tuning, tensors []safetensors.Tensor) error {
	switch {
	case ours.LoRA != nil && theirs.LoRA != nil:
		return errors.Join(checkSameTokens(*ours.LoRA, *theirs.LoRA), checkSameScale(ours, theirs, tensors))
	case ours.Bottleneck != nil && theirs.Bottleneck != nil:
		return checkSameBottleneck(*ours.Bottleneck, *theirs.Bottleneck)
	}
	return nil // The other methods have no options that change what given tensors compute.
}

func checkSameTokens(ours, theirs job.LoRA) error {
	if maps.EqualFunc(withKeys(ours.TrainableTokenIndices, nn.LastModule), theirs.TrainableTokenIndices, slices.Equal) {
		return nil
	}
	return fmt.Errorf("its trainable_token_indices are %v, and the recipe's are %v; remove the key",
		theirs.TrainableTokenIndices, ours.TrainableTokenIndices)
}

func checkSameScale(ours, theirs job.Tuning, tensors []safetensors.Tensor) error {
	ourMethod, err := methods.New(methods.Settings{Tuning: ours})
	if err != nil {
		return err
	}
	theirMethod, err := methods.New(methods.Settings{Tuning: theirs})
	if err != nil {
		return err
	}

	for _, t := range tensors {
		path, _, isLoRA := splitLoRAKey(t.Name)
		if !isLoRA {
			continue
		}

		path = ourMethod.(methods.LoRA).TargetAt(path)
		ourScale := ourMethod.(methods.LoRA).Scale(path)
		theirScale := theirMethod.(methods.LoRA).Scale(path)
		if ourScale != theirScale {
			return fmt.Errorf("it scales the update of %s by %v, and the recipe's section lora (lora_alpha, use_rslora, "+
				"alpha_pattern) by %v; remove the section to use the adapter's", path, theirScale, ourScale)
		}
	}
	return nil
}

// checkSameBottleneck compares the options that do not show in the tensors' names and shapes.
func checkSameBottleneck(ours, theirs job.Bottleneck) error {
	ourKeys, err := bottleneckKeys(ours)
	if err != nil {
		return err
	}
	theirKeys, err := bottleneckKeys(theirs)
	if err != nil {
		return err
	}

	for _, key := range slices.Sorted(maps.Keys(ourKeys)) {
		ourValue := string(ourKeys[key])
		theirValue := string(theirKeys[key])
		if ourValue != theirValue {
			return fmt.Errorf("%s is %s in it, and %s by the recipe's section bottleneck; remove the section to use the adapter's",
				key, theirValue, ourValue)
		}
	}
	return nil
}

// bottleneckKeys converts a recipe's bottleneck section to AdapterHub's options, for comparison. It clears the sizes
// and layers, which CheckFit compares, and the initialization, which does not matter once there are weights.
func bottleneckKeys(b job.Bottleneck) (keys map[string]json.RawMessage, err error) {
	c := bottleneckOf(b, 1)
	c.ReductionFactor = factors{}
	c.LeaveOut = nil
	c.InitWeights = ""

	text, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(text, &keys)
	return keys, err
}
