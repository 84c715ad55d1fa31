package plan

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/data/records"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/translate"
	"carillon/model"
	"carillon/nn"
	"carillon/run"
)

// Import is translate.Recipe with the data on this machine, and with the base model's configuration and tokenizer, which it
// fetches if a key depends on them.
func Import(ctx context.Context, env run.Env, path string, text []byte) ([]byte, []translate.Note, error) {
	result, notes, err := translate.Recipe(path, text, namedFiles{ctx, env})
	if ctx.Err() != nil { // not all records were seen
		return nil, nil, ctx.Err()
	}
	return result, notes, err
}

// namedFiles is the translate.Files of one Import.
type namedFiles struct {
	ctx context.Context
	env run.Env
}

func (f namedFiles) Survey(d job.Dataset, s *translate.Survey) {
	matches, _ := filepath.Glob(d.Path)
	if _, err := os.Stat(d.Path); err != nil && matches == nil {
		return
	}
	for r, err := range records.Read(f.ctx, f.env.Hub(), d) {
		if err == nil { // what is wrong with a file shows when a plan is made
			s.Add(r.Fields)
			s.PlainText = s.PlainText || r.Columns == nil && len(r.Fields) > 0
		}
	}
}

// locate returns a folder with a base model's config.json and these files. It downloads no weights.
func (f namedFiles) locate(base string, files ...string) (string, error) {
	repo, isName := hub.ParseName(hub.Model, base)
	if _, missing := os.Stat(base); isName && missing != nil {
		return f.env.Hub().Snapshot(f.ctx, repo, func(file string) bool { return file == "config.json" || slices.Contains(files, file) })
	}
	err := f.env.Locate(f.ctx, &base)
	return base, err
}

func (f namedFiles) QueryValueModules(base string) (names []string, err error) {
	if base, err = f.locate(base); err != nil {
		return nil, err
	}
	params, err := model.ParamsIn(base, model.Options{ReinitWeights: true}) // config.json alone gives them
	for _, d := range params {
		if d.Role.Has(nn.Query | nn.Value) {
			path := strings.Split(d.Name, ".")
			names = append(names, path[len(path)-2])
		}
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

func (f namedFiles) SpecialToken(base, role string) (string, error) {
	base, err := f.locate(base, model.TokenizerFiles...)
	if err != nil {
		return "", err
	}
	tok, err := model.OpenTokenizer(base)
	if err != nil {
		return "", err
	}
	return tok.SpecialText(role), nil
}
