package inspect

import (
	"encoding/hex"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"carillon/export"
	"carillon/internal/bounded"
	"carillon/internal/tokenizer"
	"carillon/model"
)

// describeModel fills in the report for a model. For an unsupported model family it sets r.Problem, and still
// fills in the fields that it can read from config.json and the weights files.
func describeModel(r *Report) error {
	r.Kind = Model
	r.setProblem(r.readWeights())

	data, err := bounded.ReadFile(filepath.Join(r.Dir, "config.json"), bounded.Config)
	if err != nil {
		return err
	}

	var keys struct {
		Type          string   `json:"model_type"`
		Architectures []string `json:"architectures"`
		Vocab         int      `json:"vocab_size"`
	}
	r.setProblem(json.Unmarshal(data, &keys))
	r.Family = keys.Type
	r.Architectures = keys.Architectures
	r.Vocab = keys.Vocab

	r.readModel()
	r.readTokenizer()
	r.Threshold, err = export.ReadThreshold(r.Dir)
	r.setProblem(err)
	return nil
}

// readModel adds the model's sizes, task, labels and hash to the report. A directory without weights is not a
// problem, because it can be used for training from scratch.
func (r *Report) readModel() {
	fromScratch := r.SHA256 == "" && r.Problem == "" && !r.pickled()
	settings := model.Settings{BaseModel: r.Dir, ReinitWeights: fromScratch}
	f, err := model.Inspect(settings)
	if err != nil {
		r.setProblem(err)
		return
	}

	r.Width = f.Width
	r.Depth = f.Depth
	r.Heads = f.Heads
	r.Context = f.Context
	r.Vocab = f.Vocab
	r.Parameters = f.Parameters
	r.Multimodal = model.Traits(r.Dir).Multimodal

	r.Labels = export.Labels(r.Dir)
	if r.Labels != nil {
		r.Task = model.OwnTask(r.Dir)
	}
	// ReadTask fails only if the model's metadata file is unreadable or invalid. describeModel reads the threshold
	// from the same file and reports the error then, so it is ignored here.
	if task, _ := export.ReadTask(r.Dir); task != "" {
		r.Task = task
	}

	if !settings.ReinitWeights {
		hash, err := f.Hash()
		if err != nil {
			r.setProblem(err)
			return
		}
		r.BaseSHA256 = hex.EncodeToString(hash[:])
	}
}

// pickled reports whether there are weights in PyTorch's pickle format.
func (r *Report) pickled() bool {
	files, err := fs.Glob(os.DirFS(r.Dir), "*.bin")
	return err == nil && len(files) > 0
}

// readTokenizer adds the facts about the tokenizer, if the model has one.
func (r *Report) readTokenizer() {
	if !slices.ContainsFunc(tokenizer.VocabularyFiles(), r.has) {
		return
	}

	tok, err := model.OpenTokenizer(r.Dir)
	if err != nil {
		r.setProblem(err)
		return
	}

	r.Tokens = tok.VocabSize()
	r.ChatTemplate = tok.ChatTemplate() != ""
}

// has reports whether the directory has a file of that name.
func (r *Report) has(name string) bool {
	_, err := os.Stat(filepath.Join(r.Dir, name))
	return err == nil
}
