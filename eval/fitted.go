package eval

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"carillon/data"
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/model/feature"
	"carillon/model/feature/linear"
	"carillon/model/feature/words"
	"carillon/model/sentence"
	"carillon/predict"
)

// A linear baseline is fitted to a sample of the training set, and is compared with the model on a sample of the
// validation set. The sizes of the samples are limited to bound the cost.
const (
	baselineTexts      = 2000 // training examples
	baselineWords      = 5000 // training words, for token classification
	baselineValidation = 2000 // validation examples
)

// The baseline on frozen embeddings is slow with a large base model. Above frozenParameters parameters, its number
// of training texts shrinks in inverse proportion to the model's size, down to minFrozenTexts.
const (
	frozenParameters = 500_000_000
	minFrozenTexts   = 200
)

// frozenTexts returns the maximum number of training texts to embed with a base model of the given size.
func frozenTexts(parameters int) int {
	return max(minFrozenTexts, baselineTexts*frozenParameters/max(frozenParameters, parameters))
}

// TrainingSample returns the training examples to which a job's Baselines are fitted, or nil for a task without labels.
func TrainingSample(ctx context.Context, c *data.Corpus, spec job.Spec) ([]schema.Example, error) {
	if !spec.TaskType.HasLabels() {
		return nil, nil
	}

	// Use no more examples than the run has trained on, so that the baselines of a short test run stay cheap.
	limit := baselineTexts
	if spec.MaxSteps > 0 && !spec.IsFitted() {
		limit = min(limit, spec.MaxSteps*spec.BatchSize)
	}

	// Fitting a linear model involves a cross-validation whose folds depend on the order. The sample has the order of the data,
	// and so gets the same folds as a job with `method: feature`.
	wordCount := 0
	return c.TrainingSample(ctx, limit, func(x schema.Example) bool {
		wordCount += len(x.Words)
		return wordCount >= baselineWords
	})
}

// Baselines computes the expensive baselines, which need fitting or inference. It stores their predictions in
// Result, so that Result.Judged compares the model with them. A method does nothing if its baseline does not apply.
type Baselines struct {
	Model      *predict.Model
	Parameters int              // the number of the model's parameters
	Training   []schema.Example // the examples from TrainingSample
	Validation *Data            // the validation set of the model's recipe
	Result     *Result          // the evaluation of Model on Validation
	MaxTokens  int              // the Options.MaxTokens of Result
}

// AddTFIDF adds a linear model on TF-IDF features.
func (b Baselines) AddTFIDF(ctx context.Context) error {
	if !b.Model.Task.LabelsTexts() {
		return nil
	}

	features := words.NewFeatures(inputsOf(b.Training))
	return b.addLinear(ctx, metrics.TFIDF, b.Training, func(inputs []schema.Input) (linear.Rows, error) {
		return features.Rows(inputs), nil
	})
}

// AddFrozen adds a linear probe on the embeddings of the frozen base model, as `method: feature` would fit it.
func (b Baselines) AddFrozen(ctx context.Context) error {
	m := b.Model
	settings := b.Validation.settings
	if !m.Task.HasLabels() || job.IsFitted(settings.Method, m.Task) {
		return nil
	}

	// Ignore the error, and fall back on mean pooling. If the job itself depended on the base model's
	// sentence-transformers configuration, it would already have reported the error.
	modules, _ := sentence.Read(settings.BaseModel)
	settings.Pooling = cmp.Or(modules.Pooling, "mean")
	format := b.frozenFormat(modules)
	training := spread(b.Training, frozenTexts(b.Parameters))

	features, encoder, err := predict.OpenFrozen(ctx, m, settings, format)
	if err != nil {
		return err
	}
	defer encoder.Close()

	return b.addLinear(ctx, metrics.Frozen, training, features)
}

// frozenFormat returns the input format for a frozen base model, given its sentence-transformers modules. The
// format truncates texts as the training did.
func (b Baselines) frozenFormat(modules sentence.Modules) job.InputFormat {
	format := b.Model.Input
	format.MaxLength = b.Validation.settings.SequenceLen

	pairs := format.ReadsPairs() || slices.ContainsFunc(b.Training, isPair)
	format.Embeddings = job.EmbeddingsFor(b.Model.Task, pairs, modules.Pooling == "")

	if format.Embeddings > 0 && b.Model.Input.Embeddings == 0 {
		format.Prompts = modules.Roles()
	}
	return format
}

// AddUntuned adds the model before fine-tuning as a baseline: the init_from model, or else the base model. It does
// so only if that model can already do the job's task.
func (b Baselines) AddUntuned(ctx context.Context) error {
	settings := b.Validation.settings

	// A task with labels, such as classification, gets this baseline here. For other tasks, Result.Untuned already
	// holds the base model's result, so only an init_from model remains to be added. Preference tasks and GRPO are
	// already compared with the model at step 0, which includes the init_from weights.
	continues := settings.InitFrom != "" && !b.Model.Task.ComparesAnswers()
	isWanted := b.Model.Task.HasLabels() || continues
	if !isWanted || settings.NewHead {
		return nil
	}

	m := *b.Model
	m.BaseName = settings.BaseModel
	m.InitFrom = settings.InitFrom

	untuned, err := predict.Untuned(ctx, &m)
	if _, isOtherTask := errors.AsType[predict.OtherTaskError](err); isOtherTask {
		return nil
	}
	if err != nil {
		return err
	}

	if !m.Task.HasLabels() {
		b.Result.start, err = EvaluateData(ctx, untuned, b.Validation, Options{MaxTokens: b.MaxTokens})
		return err
	}
	if continues {
		return b.add(ctx, metrics.InitFrom, untuned)
	}
	return b.add(ctx, metrics.Untuned, untuned)
}

// addLinear fits a linear model to the features of the training examples, and adds its predictions.
func (b Baselines) addLinear(
	ctx context.Context, kind metrics.BaselineKind, training []schema.Example, features predict.FeatureFunc,
) error {
	if len(training) < linear.Folds {
		return nil
	}

	rows, err := features(inputsOf(training))
	if err != nil {
		return fmt.Errorf("%s: %w", kind.Name(), err)
	}
	if rows.Len() == 0 || rows.Width() == 0 { // The texts have no words.
		return nil
	}

	classifier, err := feature.Fit(rows, b.labelsOf(training), b.Validation.settings)
	if err != nil {
		return fmt.Errorf("%s: %w", kind.Name(), err)
	}

	if b.Result.fittedTo == nil {
		b.Result.fittedTo = map[metrics.BaselineKind]int{}
	}
	b.Result.fittedTo[kind] = len(training)

	return b.add(ctx, kind, predict.NewLinear(b.Model, kind.Name(), features, classifier))
}

// labelsOf returns the labels of each example, or of each pre-token for token classification.
// As in a shard, a class is encoded as its index, and a regression target as the bits of a float32.
func (b Baselines) labelsOf(examples []schema.Example) (rows [][]int32) {
	classes := func(names ...string) (ids []int32) {
		for _, name := range names {
			ids = append(ids, int32(predict.ClassOf(name, b.Model.Labels)))
		}
		return ids
	}

	continued := schema.ContinuedTags(b.Model.Labels)
	for _, x := range examples {
		switch b.Model.Task.Output() {
		case tasks.OneClass:
			rows = append(rows, classes(x.Label))
		case tasks.ClassSet:
			rows = append(rows, classes(x.Labels...))
		case tasks.TokenClasses:
			rows = slices.AppendSeq(rows, slices.Chunk(classes(x.PreTokenTags(continued)...), 1))
		case tasks.Number:
			rows = append(rows, []int32{int32(math.Float32bits(float32(x.Value)))})
		case tasks.NextTokens, tasks.MaskedTokens, tasks.TargetTokens, tasks.Vector: // TrainingSample is empty for these outputs.
		}
	}
	return rows
}

// add evaluates another model on a sample of the result's records, and keeps its predictions with their outcomes.
func (b Baselines) add(ctx context.Context, kind metrics.BaselineKind, other *predict.Model) error {
	outcomes := spread(b.Result.measured(), baselineValidation)

	sample := *b.Validation
	sample.limit = 0
	sample.Examples = nil
	for _, o := range outcomes {
		sample.Examples = append(sample.Examples, o.Example)
	}

	theirs, err := EvaluateData(ctx, other, &sample, Options{FitThreshold: true})
	if err != nil {
		return fmt.Errorf("%s: %w", kind.Name(), err)
	}

	for i, o := range outcomes {
		if their := theirs.Outcomes[i]; their.LeftOut == "" {
			o.setBaseline(kind, baselineOutput{prediction: their.Prediction})
		}
	}
	return nil
}

func inputsOf(examples []schema.Example) (inputs []schema.Input) {
	for _, x := range examples {
		inputs = append(inputs, schema.Input{Text: x.Text, Text2: x.Text2, Words: x.Words, Record: x.Record})
	}
	return inputs
}
