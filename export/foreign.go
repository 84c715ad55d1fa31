package export

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"carillon/internal/hub"
	"carillon/internal/safetensors"
	"carillon/internal/tokenizer"
	"carillon/model"
)

// This file checks that an adapter from another library means here what it meant there.

const mergeWithPEFT = "merge it with PEFT's merge_and_unload, save the model with the adapter's tokenizer, and use that as the base model"

func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}

// checkTokenizer returns an error if the adapter in dir was saved with another tokenizer than that of the base model, which
// Carillon uses.
func (a AdapterInfo) checkTokenizer(dir, baseDir string) error {
	hasTokenizer := exists(dir, tokenizer.FileName) || exists(dir, "added_tokens.json")
	if a.BaseSHA256 != "" || !hasTokenizer {
		return nil
	}

	ours, err := model.OpenTokenizer(baseDir)
	if err != nil {
		return err
	}
	theirs, err := model.OpenTokenizer(dir)
	if err != nil {
		return fmt.Errorf("its tokenizer cannot be compared with the base model's: %w; if they are equal, remove it in a copy", err)
	}

	pad, hasPad := theirs.PAD()
	for id := range int32(theirs.VocabSize()) {
		if hasPad && id == pad && int(id) >= ours.VocabSize() {
			continue // The model never reads or writes an added padding token.
		}
		if int(id) >= ours.VocabSize() {
			return fmt.Errorf("its tokenizer has %d tokens that the base model lacks, such as %q; %s",
				theirs.VocabSize()-ours.VocabSize(), theirs.Token(id), mergeWithPEFT)
		}
		if theirs.Token(id) != ours.Token(id) {
			return fmt.Errorf("token %d is %q in its tokenizer, and %q in the base model's; %s",
				id, theirs.Token(id), ours.Token(id), mergeWithPEFT)
		}
	}

	// A chat template shows where an answer ends, whatever the EOS token is.
	end, hasEnd := theirs.EOS()
	needsEnd := a.TaskType.Generates() && a.Input.ChatTemplate == ""
	if hasEnd && needsEnd && !slices.Contains(ours.StopTokens(), end) {
		return fmt.Errorf("it ends its answers with %q, at which the base model does not stop; %s", theirs.Token(end), mergeWithPEFT)
	}
	return nil
}

var (
	moduleOfOneExpert = regexp.MustCompile(`\.experts\.\d+\.`)
	beforePEFT19      = regexp.MustCompile(`^0\.(1[0-8]|\d)\.`)
)

// checkExpertLayout returns an error if a LoRA adapter stores its experts' matrices in an earlier layout. Where their shapes happen
// to fit, they would give wrong weights.
func (a AdapterInfo) checkExpertLayout(config []byte, tensors []safetensors.Tensor) error {
	isOfOneExpert := func(t safetensors.Tensor) bool { return moduleOfOneExpert.MatchString(t.Name) }
	if slices.ContainsFunc(tensors, isOfOneExpert) {
		return errors.New("it has a LoRA for each expert, as with transformers 4, and Carillon has one for all experts of a layer; " +
			mergeWithPEFT)
	}

	var written struct {
		Version string `json:"peft_version"`
	}
	_ = json.Unmarshal(config, &written) // parseLoRA has checked the JSON.

	targetsExperts := slices.ContainsFunc(a.LoRA.TargetParameters, func(name string) bool { return strings.HasSuffix(name, "_proj") })
	if targetsExperts && beforePEFT19.MatchString(written.Version) {
		return fmt.Errorf("PEFT %s has stored the LoRA of the experts transposed, unlike later versions and Carillon; in that version, %s",
			written.Version, mergeWithPEFT)
	}
	return nil
}

// OtherBaseWarning returns a warning if the adapter has no hash of its base model, and names another one than that in baseDir.
// It is no error, because the name is often that of a mirror, or a path on another machine.
func (a AdapterInfo) OtherBaseWarning(baseDir string) string {
	theirs, _ := hub.SplitRevision(a.Base)
	ours, _ := hub.SplitRevision(hub.Portable(baseDir))

	if a.BaseSHA256 != "" || a.Base == "" || strings.EqualFold(theirs, ours) || sameDir(a.Base, baseDir) {
		return ""
	}
	return fmt.Sprintf("the adapter names %s as its base model, not %s; if their weights differ, it will not work as it did", theirs, ours)
}
