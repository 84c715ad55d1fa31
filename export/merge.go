package export

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/export/gguf"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/model"
	"carillon/nn"
)

// shardSize is the maximum size of a weights file in bytes, as Hugging Face splits them.
const shardSize = 5_000_000_000

// MergeOptions change what MergeScaled and ScaleModel write. The zero value is the usual merge.
type MergeOptions struct {
	// Unquantized merges into the base model's own values, even if the adapter was trained on quantized ones.
	Unquantized bool
	// Dtype is the type of the weights: float32, float16 or bfloat16. If it is "", each weight has its type in the base model,
	// unless that loses too much of the update. All are then float32.
	Dtype string
	// GGUF adds a file for llama.cpp and a Modelfile for Ollama. Dtype is then that file's type, one of gguf.Types, by default
	// the smallest that keeps enough of the update. It is made from float32 weights, to avoid rounding twice.
	GGUF bool
	// ReinitWeights says that a full model was trained from random weights.
	ReinitWeights bool
}

func (o MergeOptions) check() error {
	if o.GGUF && ggufTypes(o.Dtype) == nil {
		return fmt.Errorf("dtype is %q; expected one of %q", o.Dtype, gguf.Types)
	}
	if _, known := dtypes[o.Dtype]; !known && !o.GGUF {
		return fmt.Errorf("dtype is %q; expected float32, float16 or bfloat16", o.Dtype)
	}
	return nil
}

// MergeScaled merges the adapter in adapterDir into the base model in baseDir, and writes a Hugging Face model to dir.
// Each weight is rounded to its dtype only after merging. scale multiplies the adapter's change to the weights: 0
// gives the base model, and 1 is a plain merge.
//
// Adapters that change more than weights (prompts, prefixes, bottlenecks) cannot be merged. An adapter that was trained on a
// quantized base is merged into the quantized values.
func MergeScaled(dir, baseDir, adapterDir string, scale float64, o MergeOptions) (out Scaled, err error) {
	if err := o.check(); err != nil {
		return out, err
	}

	info, tensors, err := OpenOn(adapterDir, baseDir)
	if err != nil {
		return out, err
	}
	settings, tensors := info.withoutPooledHead(tensors)
	settings.SaveDtype = o.Dtype
	settings.gguf = o.GGUF
	if o.Unquantized {
		settings.BaseBits = 0
	}

	s, err := newScaler(scale, baseDir, settings.TaskType, settings.Labels, settings.Input.Unit)
	if err != nil {
		return out, err
	}

	wrap := func(err error) error { return fmt.Errorf("merge %s into %s: %w", adapterDir, baseDir, err) }
	hash, err := model.HashDir(baseDir, model.Options{})
	if err != nil {
		return out, wrap(err)
	}
	if err := info.CheckBase(baseDir, hash); err != nil {
		return out, wrap(err)
	}

	out, err = mergeWeights(dir, baseDir, settings, tensors, shardSize, s)
	if err != nil {
		return out, wrap(err)
	}

	out.Unscaled = s.unscaledIn(dir)
	return out, nil
}

// merger merges trained tensors into the weights of a base model.
type merger struct {
	frozenBase
	base   *safetensors.Dir
	task   tasks.Task // the job's task_type, or "" if unknown
	scaler *scaler

	// method merges the trained tensors. If it is nil, they replace the base model's tensors.
	method  methods.Merger
	trained map[string]methods.Tensor
	used    map[string]bool // the names of the trained tensors that have been merged so far

	// tensors maps a parameter's name to the name of its tensor in base.
	tensors map[string]string
	// pooler holds the pooler's initial values, if the classifier needs a pooler that the base model's files lack.
	pooler []safetensors.Tensor
	// untied is the name of the language model head's weight, if training has separated it from the token embeddings
	// to which the base model ties it. Otherwise it is "".
	untied string
}

// mergeWeights merges the trained tensors into the base model's weights, either by the method's formula or by replacing
// them. If the settings have no SaveDtype, it chooses the type. A nil s means no interpolation.
func mergeWeights(dir, baseDir string, settings Settings, trained []safetensors.Tensor, maxSize int64, s *scaler) (out Scaled, err error) {
	base, err := safetensors.OpenDir(baseDir)
	if err != nil {
		return out, err
	}
	defer func() { err = errors.Join(err, base.Close()) }()

	named := settings.SaveDtype
	if settings.gguf {
		settings.SaveDtype = "float32"
	}

	m, infos, err := newMerger(base, baseDir, settings, trained)
	if err != nil {
		return out, err
	}
	m.scaler = s
	if s != nil {
		s.adjust = m.quantize
	}

	u := update{tensors: infos, value: m.value, baseDir: baseDir, baseBits: settings.BaseBits}
	choice := storedChoice(infos, named != "")
	var finish func(tmp string) error
	if settings.gguf {
		choice = ggufChoice(named)
		finish = out.withGGUF(dir)
	}

	settings.SaveDtype = dtypeName(infos)
	config, err := fullConfig(baseDir, settings, m.untied != "")
	if err != nil {
		return out, err
	}

	write := func(tmp string) (err error) {
		if out.Precision, err = u.write(tmp, maxSize, choice); err != nil {
			return err
		}
		return m.checkUsed()
	}
	out.SHA256, err = publishModel(dir, baseDir, config, settings, write, finish)
	return out, err
}

// newMerger prepares a merge, and lists the tensors to write: the base model's parameters, and a new head if any.
func newMerger(
	base *safetensors.Dir, baseDir string, settings Settings, trained []safetensors.Tensor,
) (*merger, []safetensors.Info, error) {
	method, err := methods.New(settings.forMethod())
	if err != nil {
		return nil, nil, err
	}

	m := &merger{
		base:    base,
		task:    settings.TaskType,
		tensors: map[string]string{},
		trained: map[string]methods.Tensor{},
		used:    map[string]bool{},
	}

	var mergeable bool
	m.method, mergeable = method.(methods.Merger)
	if !mergeable && !job.ExportsFullModel(settings.Method, settings.TaskType) {
		return nil, nil, fmt.Errorf("method %s changes more than weights, so it cannot be merged; use the adapter with the base model",
			settings.Method)
	}

	if m.frozenBase, err = readFrozenBase(baseDir, settings.BaseBits); err != nil {
		return nil, nil, err
	}
	for _, t := range trained {
		m.trained[t.Name] = methods.Tensor(t)
	}

	infos, err := m.planTensors(baseDir, settings)
	if err != nil {
		return nil, nil, err
	}
	for i, t := range infos {
		dtype := t.DType
		if settings.SaveDtype != "" {
			dtype = dtypes[settings.SaveDtype]
		}
		infos[i].DType = storedType(settings, t.Name, dtype)
		infos[i].Name = m.traits.SpelledLike(t.Name, m.tensors[t.Name])

		// Keep a multimodal model's original tensor names, to match its vision tower, which is copied verbatim.
		if m.traits.Multimodal && t.Name != m.untied {
			infos[i].Name = cmp.Or(m.tensors[t.Name], t.Name)
		}
	}

	if writerFor(settings.TaskType).bare {
		infos = withoutHead(infos, m.traits.Root)
	}
	return m, append(infos, keptTensors(base, m.traits)...), nil
}

// keptTensors returns the tensors that Carillon does not use but copies into an export, such as a vision tower.
func keptTensors(files *safetensors.Dir, traits nn.Traits) (kept []safetensors.Info) {
	for _, t := range files.Tensors() {
		if traits.UnusedAs(t.Name).Kept {
			kept = append(kept, t.Verbatim())
		}
	}
	return kept
}

// planTensors returns the parameters to write, with their types in the base model. It sets m.tensors, m.untied and
// m.pooler.
func (m *merger) planTensors(baseDir string, settings Settings) (infos []safetensors.Info, err error) {
	traits := m.traits
	if traits.OtherHead != "" && m.task == "" {
		return nil, fmt.Errorf("the adapter names no task, and the base model's head (%s) is not supported", traits.OtherHead)
	}

	holds := func(name string) bool {
		return slices.ContainsFunc(m.base.Tensors(), func(t safetensors.Info) bool { return traits.ParamName(t.Name) == name })
	}

	for _, t := range m.base.Tensors() {
		name := traits.ParamName(t.Name)
		if !t.DType.Float() || traits.UnusedReason(t.Name) != "" || m.inOldHead(name, t.Shape) {
			continue
		}

		// Write tied weights once, under the original's name, even if the files contain only the copy.
		if original := traits.TiedTo(t.Name); original != "" {
			if holds(original) || m.tensors[original] != "" {
				continue
			}
			name = original
		}

		m.tensors[name] = t.Name
		t.Name = name
		infos = append(infos, t)
	}
	if len(infos) == 0 {
		return nil, fmt.Errorf("%s has no parameters", baseDir)
	}

	// Untie the head from the token embeddings if training has made the two differ.
	_, isHeadTrained := m.trained[traits.LMHead+".weight"]
	isEitherAdapted := !traits.Bare && m.changes(traits.Table, traits.LMHead)
	mustUntie := traits.Tied && (isHeadTrained || isEitherAdapted)
	tableIndex := slices.IndexFunc(infos, func(t safetensors.Info) bool { return t.Name == traits.Table+".weight" })
	if mustUntie && tableIndex >= 0 {
		table := infos[tableIndex]
		m.untied = traits.LMHead + ".weight"
		m.tensors[m.untied] = m.tensors[table.Name]
		infos = append(infos, safetensors.Info{Name: m.untied, Shape: table.Shape, DType: table.DType})
	}

	if traits.Pooler != "" && m.task.HasHead() {
		if m.pooler, err = model.NewPooler(baseDir, settings.TaskType, settings.Labels); err != nil {
			return nil, err
		}
	}
	for _, t := range m.pooler {
		infos = append(infos, safetensors.Info{Name: t.Name, Shape: t.Shape, DType: infos[0].DType})
	}

	// Add the trained head if the base model lacks it.
	for _, key := range slices.Sorted(maps.Keys(m.trained)) {
		name := strings.TrimPrefix(key, peftPrefix)
		if m.tensors[name] == "" && methods.InHead(name) {
			infos = append(infos, safetensors.Info{Name: name, Shape: m.trained[key].Shape, DType: infos[0].DType})
		}
	}
	return infos, nil
}

// inOldHead reports whether a parameter belongs to the base model's classifier head, and must be dropped. That is
// the case if the job has trained no head, or a head of a different shape.
func (m *merger) inOldHead(name string, shape []int) bool {
	trained, ok := m.replacement(name)
	sameShape := ok && slices.Equal(trained.Shape, shape)
	return m.task != "" && methods.InHead(name) && !sameShape
}

// changes reports whether the adapter changes one of these modules, other than in token rows, which tied modules share.
func (m *merger) changes(modules ...string) bool {
	for key := range m.trained {
		for _, path := range modules {
			if strings.HasPrefix(key, peftPrefix+path+".") && !strings.HasSuffix(key, methods.TrainableTokensSuffix) {
				return true
			}
		}
	}
	return false
}

// dtypeName returns the most common type among the tensors' elements, as a value of save_dtype.
func dtypeName(infos []safetensors.Info) string {
	sizes := map[safetensors.DType]int{}
	for _, t := range infos {
		sizes[t.DType] += t.Size()
	}

	commonest := "float32"
	for _, name := range slices.Sorted(maps.Keys(dtypes)) {
		if name != "" && sizes[dtypes[name]] > sizes[dtypes[commonest]] {
			commonest = name
		}
	}
	return commonest
}

// value fills dst with a parameter's merged values.
func (m *merger) value(t safetensors.Info, dst []float32) error {
	t.Name = m.traits.ParamName(t.Name)
	if err := m.load(t, dst); err != nil {
		return err
	}

	if err := m.applyMethod(t, dst); err != nil {
		return err
	}
	if t.Name == m.untied {
		foldTiedScale(dst, m.traits.HeadScale)
	}
	return nil
}

// load fills dst with a parameter's values before the adapter's update is applied.
func (m *merger) load(t safetensors.Info, dst []float32) error {
	if trained, ok := m.replacement(t.Name); ok {
		if !slices.Equal(trained.Shape, t.Shape) {
			return fmt.Errorf("tensor %s has shape %v, but the base model's %s has %v", trained.Name, trained.Shape, t.Name, t.Shape)
		}
		m.used[trained.Name] = true
		copy(dst, trained.Data)
		return nil
	}

	for _, p := range m.pooler {
		if p.Name == t.Name {
			copy(dst, p.Data)
			return nil
		}
	}

	if err := m.base.Float32(m.tensors[t.Name], dst); err != nil {
		return err
	}
	m.quantize(t.Name, dst)
	return nil
}

// foldTiedScale multiplies the weight of a newly untied head by scale. T5 scales the head's input only while the head
// is tied, so the factor must move into the weight. A scale of 0 means that the model has no such factor.
func foldTiedScale(weight []float32, scale float64) {
	if scale == 0 {
		return
	}
	for i := range weight {
		weight[i] = float32(float64(weight[i]) * scale)
	}
}

// applyMethod applies the adapter's update to dst, such as W + scale*B·A for LoRA, and then interpolates with m.scaler.
func (m *merger) applyMethod(t safetensors.Info, dst []float32) error {
	if m.method == nil {
		return nil
	}

	inOut := m.traits.Conv1D && !strings.HasPrefix(t.Name, m.traits.LMHead+".")
	used, err := m.method.Merge(methods.Tensor{Name: t.Name, Shape: t.Shape, Data: dst}, inOut, m.trained)
	if err != nil {
		return err
	}

	for _, key := range used {
		m.used[key] = true
	}
	return m.scaler.apply(dst, t.Name, m.base, m.tensors[t.Name])
}

// replacement returns the trained tensor that replaces a parameter, if there is one.
func (m *merger) replacement(name string) (methods.Tensor, bool) {
	keys := []string{name, peftPrefix + name}
	if path, ok := strings.CutSuffix(name, ".bias"); ok {
		keys = append(keys, peftPrefix+path+".base_layer.bias")
	}

	for _, key := range keys {
		if t, ok := m.trained[key]; ok {
			return t, true
		}
	}
	return methods.Tensor{}, false
}

// checkUsed returns an error if a trained tensor was not merged.
func (m *merger) checkUsed() error {
	for _, key := range slices.Sorted(maps.Keys(m.trained)) {
		if !m.used[key] {
			return fmt.Errorf("tensor %s belongs to no parameter of the base model", key)
		}
	}
	return nil
}

// splitShards splits tensors into files of at most maxSize bytes each. A larger tensor gets its own file.
func splitShards(infos []safetensors.Info, maxSize int64) (shards [][]safetensors.Info, total int64) {
	var size int64
	for _, t := range infos {
		bytes := t.Bytes()
		total += bytes
		if len(shards) == 0 || size+bytes > maxSize {
			shards = append(shards, nil)
			size = 0
		}

		size += bytes
		shards[len(shards)-1] = append(shards[len(shards)-1], t)
	}
	return shards, total
}
