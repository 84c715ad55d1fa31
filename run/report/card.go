package report

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"carillon/export"
	"carillon/export/inspect"
	"carillon/internal/hub"
	"carillon/internal/shell"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/run"
)

// Card returns a model card for the Hugging Face Hub (https://huggingface.co/docs/hub/model-cards). name is the name
// of the repository, and dir holds an adapter or a model. If dir is part of a run, the card includes the run's
// settings and scores. It names no local path.
func Card(ctx context.Context, name, dir string) (string, error) {
	model, err := inspect.Open(ctx, dir)
	if err != nil {
		return "", err
	}

	saved, scores := recipeAndScores(filepath.Dir(filepath.Clean(dir)))
	spec := saved.Spec()
	task := cmp.Or(model.Task, spec.TaskType)

	base, revision := publicBase(model, spec)

	input, _ := export.ReadInputFormat(dir) // This cannot fail, because inspect.Open has already read the file.
	library := libraryFor(model, task, input)

	description := "A model"
	switch model.Kind {
	case inspect.Adapter:
		description = "An adapter of method " + model.Method
	case inspect.Classifier:
		description = "A classifier"
	}

	facts := map[string]any{"library_name": library, "tags": []string{"carillon", "fine-tuned"}}
	if base != "" {
		facts["base_model"] = base
	}
	if task.HF().Pipeline != "" {
		facts["pipeline_tag"] = task.HF().Pipeline
	}
	frontMatter, err := yaml.Marshal(facts)
	if err != nil {
		return "", err
	}

	var card markdown
	card.frontMatter(frontMatter)
	card.heading(1, name[strings.Index(name, "/")+1:])
	if base != "" {
		card.paragraph("%s for [%s](https://huggingface.co/%[2]s), trained with Carillon.", description, base)
	} else {
		card.paragraph("%s, trained with Carillon.", description)
	}

	threshold := ""
	if model.Threshold > 0 {
		threshold = fmt.Sprint(model.Threshold)
	}
	card.table([][2]string{
		{"task", string(task)},
		{"classes", strings.Join(model.Labels, ", ")},
		{"threshold", threshold},
		{"revision of the base model", revision},
		{"scores", scores},
		{"parameters", fmt.Sprint(model.Parameters)},
		{"SHA-256 of the weights", model.SHA256},
	})

	switch {
	case model.Kind == inspect.Classifier:
		card.heading(2, "Use it")
		card.code("sh", shell.Quote("carillon", "predict", name, "Some text"))
	case input.Embeddings > 0:
		card.heading(2, "Use it")
		card.code("python", pooledUsage(name, model, input))
	case task.HF().Class != "":
		card.heading(2, "Use it")
		card.code("python", loadingCode(library, task, name, base, model))
		if model.Threshold != 0 {
			card.paragraph("The threshold is in `carillon.json`. transformers does not read it, so apply it to the probabilities:")
			card.code("python", thresholdUsage(model, name, base))
		}
	}

	notes, err := InputNotes(dir)
	if err != nil {
		return "", err
	}
	if notes != nil {
		card.paragraph("The model expects its inputs as they were in training:")
		card.code("text", strings.Join(notes, "\n"))
	}

	if spec.Method != "" {
		settings, err := settingsOf(saved)
		if err != nil {
			return "", err
		}

		claim := "The same settings, data and base model give the same weights, bit for bit."
		if r := run.Around(dir); r != nil && r.Lineage.Forks != nil {
			claim = "These are the settings of the last steps. Earlier ones were trained by another run, or by another version of Carillon."
		}
		card.heading(2, "Settings")
		card.paragraph("%s", claim)
		card.code("yaml", settings)
	}
	return card.String(), nil
}

// publicBase returns the repository of a model's base model, or "" if that is a local directory.
func publicBase(model inspect.Report, spec job.Spec) (id, revision string) {
	name := cmp.Or(model.Base, hub.Portable(spec.BaseModel))
	if model.Kind == inspect.Adapter {
		if info, _, err := export.Open(model.Dir); err == nil {
			name = info.Base // Unlike model.Base, it has the revision.
		}
	}

	// A relative path, such as models/base, looks like the name of a repository. Carillon always records a repository with its
	// revision. For another library's adapter, only the disk can tell them apart.
	id, revision = hub.SplitRevision(name)
	_, isName := hub.ParseName(hub.Model, id)
	_, statErr := os.Stat(name)
	isForeign := model.Kind == inspect.Adapter && model.BaseSHA256 == ""

	if isName && statErr != nil && (revision != "" || isForeign) {
		return id, revision
	}
	return "", ""
}

// libraryFor returns the name of the library that loads a model, for the card's field library_name.
func libraryFor(r inspect.Report, task tasks.Task, input job.InputFormat) string {
	switch {
	case r.Kind == inspect.Classifier:
		return "carillon"
	case r.Method == "adapter":
		return "adapters"
	case task.Output() == tasks.Vector, input.Embeddings > 0:
		return "sentence-transformers"
	case r.Kind == inspect.Adapter:
		return "peft"
	}
	return "transformers"
}

// recipeAndScores returns the recipe of the run in dir, and its scores as text. Both are empty if dir is not a run.
func recipeAndScores(dir string) (saved recipe.Recipe, scores string) {
	r, err := run.Open(dir)
	if err != nil {
		return saved, ""
	}

	if settings, err := r.Settings(); err == nil {
		saved = settings
	}
	if trained, err := recipe.DecodeSpec(r.Origin.Spec); err == nil && trained.HeadLearningRate > 0 {
		// If head_learning_rate was chosen automatically, the saved recipe has it only as a YAML comment, which is lost
		// on loading. Set it explicitly, so that the card shows it. This cannot fail: the run has trained with this rate.
		saved, _ = saved.With(fmt.Sprint("head_learning_rate=", trained.HeadLearningRate))
	}

	switch {
	case r.Scores != nil:
		return saved, r.Scores.Main().String()
	case r.Loss != nil:
		return saved, fmt.Sprintf("training %s after %d steps", r.Task.LossName().Format(*r.Loss), r.Steps)
	}
	return saved, ""
}

// settingsOf returns a recipe as YAML for publication, without the keys that name files or count machines.
func settingsOf(r recipe.Recipe) (string, error) {
	spec := r.Spec()
	if strings.HasSuffix(spec.ChatTemplate, ".jinja") {
		r = r.Without("chat_template")
	}
	if !strings.Contains(spec.Swap, "\n") {
		r = r.Without("swap")
	}

	// Even the text of a grader's program is local: it names its interpreter, and often other files.
	if graders := slices.Clone(spec.Graders); graders != nil {
		for i := range graders {
			graders[i].Program = ""
		}

		var err error
		if r, err = r.With("graders=" + string(job.Canonical(graders))); err != nil {
			return "", err
		}
	}

	r = r.Without(
		"base_model", "init_from", "fork_from", "datasets", "test_datasets", "watch", "probes", "output_dir", "store",
		"nodes", "min_nodes", "max_nodes",
	)
	text, err := r.YAML()
	return string(text), err
}

// CardFile is the file name of a model card.
const CardFile = "README.md"

// HasCard reports whether dir already has a model card.
func HasCard(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, CardFile))
	return err == nil
}
