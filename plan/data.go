package plan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon/data"
	"carillon/data/schema"
	"carillon/export"
	"carillon/internal/hub"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/feature/linear"
	"carillon/model/sentence"
	"carillon/run"
	"carillon/shard"
)

// readData reads the data, and finds the task and the classes.
func (p *Plan) readData(ctx context.Context, env run.Env) error {
	baseKind, err := model.KindOf(p.Spec.BaseModel) // A missing model is reported before the data is read.
	if err != nil {
		return err
	}

	kind := data.KindAtStart(baseKind, p.Recipe, p.facts.Learned)
	if p.corpus, err = data.Open(ctx, p.Recipe, &p.facts, kind, env); err != nil {
		return err
	}
	if err := p.corpus.CheckOverlap(p.Recipe); err != nil {
		return err
	}

	// Some datasets fit several tasks. For example, queries with documents can train an embedding model or a reranker.
	// Choose the task that suits the base model.
	switch first := p.corpus.Sources()[0]; {
	case first.Type == schema.TypeRetrieval && model.IsRegression(p.Spec.BaseModel):
		p.facts.Data.Task = tasks.Reranker
	case first.FieldRejected != "" && kind == tasks.Encoder:
		// The data has chosen and rejected answers. An encoder cannot generate answers, but it can learn to score them.
		p.facts.Data.Task = tasks.Reward
	case !p.Recipe.Has("task_type") && p.corpus.HasScoredPairs() && p.comparesEmbeddings():
		p.facts.Data.Task = tasks.Similarity
		p.notes = append(p.notes, "the numbers are taken for the similarity of the two texts; if they are not, set task_type: regression")
	}

	if p.Spec, err = p.corpus.Resolve(ctx, p.Recipe, &p.facts, kind == tasks.EncoderDecoder); err != nil {
		return err
	}

	if p.Spec.TaskType.Output() == tasks.Vector {
		return p.adoptModules()
	}
	if err := p.readPooling(); err != nil {
		return err
	}

	switch task := p.Spec.TaskType; {
	case task == tasks.Regression:
		p.facts.Data.TargetScale = p.corpus.TargetScale(headHasBias(p.Spec))
		p.facts.Base.OtherHead, err = needsNewHead(p.Spec, p.facts.Data.TargetScale, env)
		if err != nil {
			return err
		}
	case task.HasClasses():
		p.facts.Base.Labels = labelsAtStart(p.Spec)
	}
	return p.matchPooledHead()
}

func headHasBias(spec job.Spec) bool {
	return spec.Input.Embeddings > 0 || model.HeadHasBias(spec.BaseModel, spec.TaskType)
}

// startsFromPooledHead reports whether the base model comes with a pooled head (a classifier on its sentence embeddings)
// that the job could train further.
func startsFromPooledHead(spec job.Spec) bool {
	return spec.Input.Embeddings > 0 && spec.InitFrom == "" && !spec.ReinitWeights && sentence.HasClassifier(spec.BaseModel)
}

// matchPooledHead decides whether the job keeps or replaces the base model's pooled head. The head is kept only if it
// was trained with the same pooling, task and labels as the job, and for a regression with a similar target scale.
func (p *Plan) matchPooledHead() error {
	if !startsFromPooledHead(p.Spec) {
		return nil
	}
	if err := p.resolve(); err != nil {
		return err
	}

	s := p.Spec
	base, err := export.ReadPooledClassifier(s.BaseModel)
	if err != nil {
		return err
	}

	sameInput := base.Pooling == s.Pooling && base.Input.Embeddings == s.Input.Embeddings
	sameOutput := base.TaskType == s.TaskType && slices.Equal(base.Labels, s.Labels)
	sameUnit := s.TaskType != tasks.Regression || s.TargetScale.Near(base.Input.Unit)

	p.facts.Base.OtherHead = !sameInput || !sameOutput || !sameUnit
	return nil
}

// needsNewHead reports whether a regression must replace the trained head of its base model or adapter. A head that
// predicts on a different scale, such as dollars instead of star ratings, would take long to retrain.
//
// If the head's scale is unknown, a base model's head is replaced. An adapter's head is kept, because init_from asks
// to continue its training, and needsNewHead emits a warning.
func needsNewHead(spec job.Spec, scale job.Scale, env run.Env) (bool, error) {
	if spec.InitFrom == "" {
		if spec.ReinitWeights || !model.IsRegression(spec.BaseModel) {
			return false, nil
		}
		from, err := export.ReadInputFormat(spec.BaseModel)
		return !scale.Near(from.Unit), err
	}

	info, _, err := export.Open(spec.InitFrom)
	if err != nil {
		return false, err
	}

	if info.TaskType.Output() == tasks.Number && info.Input.Unit == (job.Scale{}) {
		env.Emit(run.Warning{
			Text: "init_from: the adapter does not say in which unit it predicts, and its head is kept; " +
				"if your targets have another unit, omit init_from",
		})
		return false, nil
	}
	return !scale.Near(info.Input.Unit), nil
}

// labelsAtStart returns the class labels of the init_from adapter, or else of the base model. It may return nil.
func labelsAtStart(spec job.Spec) []string {
	if spec.ReinitWeights {
		return nil
	}
	if spec.InitFrom == "" {
		return export.Labels(spec.BaseModel)
	}
	info, _, _ := export.Open(spec.InitFrom) // An error is reported when the weights are loaded.
	return info.Labels
}

// hasNewClassifier reports whether a job starts with an untrained classification head.
func hasNewClassifier(spec job.Spec) bool {
	if !spec.TaskType.HasClasses() {
		return false
	}
	if spec.InitFrom != "" {
		return !slices.Equal(labelsAtStart(spec), spec.Labels)
	}
	if startsFromPooledHead(spec) {
		return spec.NewHead
	}
	return !model.KeepsHead(model.SettingsOf(spec))
}

// measure collects facts about the base model and the examples, such as their sizes. The default learning rate, batch
// size and sequence lengths are derived from these facts.
func (p *Plan) measure(ctx context.Context, env run.Env) error {
	if err := model.CheckTask(p.Spec.BaseModel, p.Spec.TaskType); err != nil {
		return err
	}

	modelType, arch, err := model.ReadArchitecture(p.Spec.BaseModel)
	if err != nil {
		return err
	}

	traits := arch.Describe()
	p.facts.Base.ModelType = modelType
	p.facts.Base.Width = traits.Width
	p.facts.Base.Context = traits.Context
	p.facts.Base.Decoder = traits.Causal
	p.facts.Base.HasExperts = traits.Experts > 0
	p.facts.Base.HostTable = traits.HostTable
	p.facts.Base.NewEncoderHead = !traits.Causal && hasNewClassifier(p.Spec)

	tok, err := model.OpenTokenizer(p.Spec.BaseModel)
	if err != nil {
		return err
	}

	p.baseTemplate = tok.ChatTemplate()
	if p.facts.Base.UntrainedEnd, err = p.hasUntrainedEnd(ctx, env, tok); err != nil {
		return err
	}

	if p.facts.Data.Format.EOSBetweenTexts, err = needsSeparator(p.Spec, p.facts.Adapter, tok); err != nil {
		return err
	}

	_, err = p.corpus.Measure(ctx, p.Recipe, &p.facts, tok)
	return err
}

// needsSeparator reports whether a reranker needs an EOS token between the query and the document. That is the case for
// a decoder whose tokenizer would join the two texts with nothing in between. If the job starts from a trained head,
// it keeps the format that this head was trained with.
func needsSeparator(spec job.Spec, adapter recipe.Adapter, tok *tokenizer.Tokenizer) (bool, error) {
	if spec.TaskType != tasks.Reranker {
		return false, nil
	}

	if adapter.HasHead || model.IsRegression(spec.BaseModel) {
		learned, err := export.ReadInputFormat(cmp.Or(spec.InitFrom, spec.BaseModel))
		return learned.EOSBetweenTexts, err
	}

	_, hasEOS := tok.EOS()
	return model.Traits(spec.BaseModel).Causal && hasEOS && tok.JoinsPairs(), nil
}

// describeRows collects the facts that are known only after tokenizing, such as the length of the longest answer. The
// settings derived from them do not affect tokenization, so the data need not be tokenized again.
func (p *Plan) describeRows(ctx context.Context, _ run.Env) (err error) {
	report := p.Report()
	facts := &p.facts.Tokens

	facts.Epoch = p.tokenized.Epoch()
	facts.Validation = recipe.Rows{Count: report.Validation, Tokens: report.ValidationTokens}
	facts.Watched = p.tokenized.WatchedTokens()
	facts.LongestAnswer = report.LongestAnswer
	facts.GroupRows = report.GroupRows
	if rare, ok := report.RareClass(); ok {
		facts.RareClass = rare
	}
	if p.Spec.TaskType.HasClasses() && !p.Spec.IsFitted() && headHasBias(p.Spec) {
		if facts.HeadBias, err = p.tokenized.HeadBias(ctx); err != nil {
			return err
		}
	}

	if facts.Sample, err = p.tokenized.Sample(ctx, p.Spec); err != nil {
		return err
	}
	if facts.Sample.AreDraws && facts.Mean.Whole > 0 {
		facts.Mean = facts.Sample.Mean // It was measured without the weights.
	}
	facts.Longest.Example, facts.Longest.Target = p.Index().Longest()

	// The memory estimate in p.Base depends on the shapes of the lanes, which were unknown until now, so inspect the model again.
	if err := p.resolve(); err != nil {
		return err
	}

	p.tokenized.Report.Padding = p.countPadding()
	return p.inspectBase(ctx)
}

func (p *Plan) tokenize(ctx context.Context, env run.Env) error {
	// Reading and tokenizing may each take long, and the cache may be removed meanwhile.
	if err := hub.Restore(ctx, p.Spec.BaseModel); err != nil {
		return err
	}

	tok, err := model.OpenTokenizerFor(p.Spec.BaseModel, p.Base.Config)
	if err != nil {
		return err
	}

	m := data.Model{Tokenizer: tok, VocabSize: p.Base.Vocab, ContextLength: p.Base.Context, VirtualTokens: p.Base.VirtualTokens}
	if m.Watched, err = p.readWatched(ctx, env); err != nil {
		return err
	}

	p.tokenized, err = p.corpus.Tokenize(ctx, p.Spec, m)
	if err != nil {
		return err
	}
	if err := hub.Restore(ctx, p.Spec.BaseModel); err != nil {
		return err
	}

	choosesBest := p.Spec.LoadBestModelAtEnd || (p.Recipe.Has("max_loss_increase") && p.Spec.MaxLossIncrease > 0)
	switch {
	case choosesBest && p.Spec.HasValidation() && p.Report().Validation == 0 && p.Report().Dropped > 0:
		return fmt.Errorf("the best checkpoint cannot be chosen, because every validation example is longer than sequence_len %d: raise it",
			p.Spec.SequenceLen)
	case p.Spec.LoadBestModelAtEnd && p.Report().Validation == 0:
		return errors.New("load_best_model_at_end: true needs validation examples; set val_set_size or test_datasets")
	case p.Recipe.Has("max_loss_increase") && p.Spec.MaxLossIncrease > 0 && p.Spec.HasValidation() && p.Report().Validation == 0:
		return errors.New("max_loss_increase needs validation examples; set it to 0, or raise val_set_size")
	case p.Spec.IsFitted() && p.Report().Train < linear.Folds:
		return fmt.Errorf("%d training examples; method %s needs at least %d, for cross-validation",
			p.Report().Train, p.Spec.Method, linear.Folds)
	}

	if tok.LowercasesCasedVocabulary() {
		p.warn("the texts are lowercased, as in transformers, although the base model's vocabulary is cased; " +
			`to keep the case, write {"do_lower_case": false} into tokenizer_config.json in a copy of the model`)
	}
	if err := p.checkNotRendered(ctx, tok); err != nil {
		return err
	}
	return p.planTokens(ctx, env, tok)
}

// readWatched reads the files on which the nodes measure forgetting.
func (p *Plan) readWatched(ctx context.Context, env run.Env) (files []data.WatchedFile, _ error) {
	if !p.Spec.NodesWatch() {
		return nil, nil
	}

	for _, name := range p.Spec.Watched() {
		file, err := data.ReadWatched(ctx, p.Spec, name, env)
		if err != nil {
			return nil, fmt.Errorf("watch: %w", err)
		}
		files = append(files, file)
	}
	return files, nil
}

// Watched describes the samples on which the nodes measure forgetting, in the order of Spec.Watched. It requires p.HasData().
func (p *Plan) Watched() []data.WatchedSample { return p.tokenized.Watched }

// checkDropped returns an error if the default length limits would drop many examples as too long.
func (p *Plan) checkDropped(context.Context, run.Env) error {
	maxLength := p.Base.Context - p.Base.VirtualTokens - p.Spec.MaxCompletionLength
	return p.Report().CheckDropped(p.Recipe, maxLength)
}

// HasData reports whether the plan holds the tokenized data. That is true after Make. After Continue or FreeData, it
// is false until LoadData or WriteShard is called.
func (p *Plan) HasData() bool { return p.tokenized != nil }

// FreeData releases the records and their tokens. Corpus and WriteShard read them again if necessary. Copies of the
// plan are not affected.
func (p *Plan) FreeData() {
	p.corpus = nil
	p.tokenized = nil
}

// Report describes the data. It requires p.HasData().
func (p *Plan) Report() data.Report {
	report := p.tokenized.Report
	report.TrainsOnAll = p.Recipe.Has("val_set_size") && !p.Spec.HasValidation()
	return report
}

// Steps returns the number of training steps, or 0 if the method only fits a linear model. It requires p.HasData().
func (p *Plan) Steps() uint64 {
	if p.Spec.IsFitted() {
		return 0
	}
	return p.Spec.TotalSteps(p.Report().EpochRows())
}

// Index predicts the job's batches. It requires p.HasData(), and a method that runs steps.
func (p *Plan) Index() shard.Index { return p.tokenized.Index }

// Preview returns the first n rows as the model will see them. The last row comes from the validation set, if there
// is one. Preview requires p.HasData().
func (p *Plan) Preview(ctx context.Context, n int) ([]data.PreviewRow, error) {
	return p.tokenized.Preview(ctx, n)
}

// Corpus returns the examples, and reads them first if necessary.
func (p *Plan) Corpus(ctx context.Context, env run.Env) (*data.Corpus, error) {
	if p.corpus != nil {
		return p.corpus, nil
	}

	corpus, err := data.Load(ctx, p.Spec, env)
	if err != nil {
		return nil, job.BadInput(err)
	}
	if _, err := corpus.Describe(ctx, p.Spec, p.Spec.TaskType == tasks.Seq2SeqLM); err != nil {
		return nil, job.BadInput(err)
	}

	p.corpus = corpus
	return corpus, nil
}

// DataHashes returns the hashes of the examples, and reads them first if necessary.
func (p *Plan) DataHashes(ctx context.Context, env run.Env) (data.Hashes, error) {
	corpus, err := p.Corpus(ctx, env)
	if err != nil {
		return data.Hashes{}, err
	}
	return corpus.Hashes(ctx)
}

// LoadData reads and tokenizes the data, unless the plan holds it.
func (p *Plan) LoadData(ctx context.Context, env run.Env) error {
	if _, err := p.Corpus(ctx, env); err != nil || p.HasData() {
		return err
	}
	return job.BadInput(p.tokenize(ctx, env))
}

// WriteShard writes the tokenized data to path, and returns its hash.
func (p *Plan) WriteShard(ctx context.Context, env run.Env, path string) (shard.Hash, error) {
	if err := p.LoadData(ctx, env); err != nil {
		return shard.Hash{}, err
	}
	return p.tokenized.Write(ctx, path)
}

// EachRow calls use with each row of the tokenized data. It requires p.HasData().
func (p *Plan) EachRow(ctx context.Context, use func(data.Row)) error {
	return p.tokenized.EachRow(ctx, "reading the tokenized dataset", func(_ int, row data.Row) error {
		use(row)
		return nil
	})
}
