package export

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/internal/bounded"
	"carillon/internal/exportdir"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/model"
	"carillon/model/sentence"
	"carillon/nn"
)

// Scaled describes a model whose weights are base + scale*(fineTuned - base): WiSE-FT (Wortsman et al. 2022, "Robust
// fine-tuning of zero-shot models", equation 1). The head is interpolated only if the base model's head predicts the
// same classes, or regression targets on the same scale. Otherwise it keeps its fine-tuned values.
type Scaled struct {
	SHA256   string   // the hash of the weights, in hex
	Unscaled []string // the parameters that keep their fine-tuned values

	Precision Precision
	GGUF      string   // the path of the GGUF file, if there is one
	GGUFNotes []string // how the model will differ in llama.cpp and Ollama
}

// scaler interpolates between fine-tuned parameters and the base model's parameters. A nil scaler changes nothing.
type scaler struct {
	scale float64
	// sameHead is true if the heads can be interpolated: both predict the same classes, regression targets on the same
	// scale, or a ranking score.
	sameHead bool
	// unscaled collects the parameters that keep their fine-tuned values.
	unscaled []string
	// adjust converts a base parameter, as read from the files, to the values that training started from, for example by
	// quantizing it. It may be nil.
	adjust func(name string, x []float32)
}

func newScaler(scale float64, baseDir string, task tasks.Task, labels []string, targetUnit job.Scale) (*scaler, error) {
	if !(scale >= 0 && scale <= 1) {
		return nil, fmt.Errorf("scale %v: expected a number from 0 (the base model) to 1 (the result)", scale)
	}

	if !model.IsRegression(baseDir) {
		sameClasses := len(labels) > 0 && slices.Equal(labels, model.Classes(baseDir))
		return &scaler{scale: scale, sameHead: sameClasses}, nil
	}

	baseFormat, err := ReadInputFormat(baseDir)
	if err != nil {
		return nil, err
	}

	sameUnit := targetUnit != (job.Scale{}) && targetUnit.Near(baseFormat.Unit)
	return &scaler{scale: scale, sameHead: task.HasGroups() || sameUnit}, nil
}

// apply interpolates dst, the fine-tuned values of a parameter, in place. inBase is the parameter's name in base, or ""
// if base lacks it. The explicit conversions prevent fused multiply-adds, so that all machines give the same bits.
func (s *scaler) apply(dst []float32, name string, base *safetensors.Dir, inBase string) error {
	if s == nil || s.scale == 1 {
		return nil
	}

	isNewHead := methods.InHead(name) && !s.sameHead
	if inBase == "" || isNewHead {
		if !slices.Contains(s.unscaled, name) {
			s.unscaled = append(s.unscaled, name)
		}
		return nil
	}

	from := make([]float32, len(dst))
	if err := base.Float32(inBase, from); err != nil {
		return err
	}
	if s.adjust != nil {
		s.adjust(name, from)
	}

	for i, x := range from {
		dst[i] = float32(float64(x) + float64(s.scale*(float64(dst[i])-float64(x))))
	}
	return nil
}

// ScaleModel interpolates between the base model in baseDir and the full model in resultDir, which was trained from it,
// and writes the model to dir. scale ranges from 0 (the base model) to 1 (the trained model). Configuration and tokenizer
// come from resultDir, and so do the data types, unless they lose too much of the scaled update. Apart from their heads,
// both models must have the same parameters.
//
// With a scale of 1, the base model serves only to choose the type of a GGUF file, and baseDir may be "".
func ScaleModel(dir, baseDir, resultDir string, scale float64, o MergeOptions) (out Scaled, err error) {
	if sameDir(dir, baseDir) || sameDir(dir, resultDir) {
		return out, fmt.Errorf("%s is the directory of the base model or of the result; name another one", dir)
	}
	if err := o.check(); err != nil {
		return out, err
	}

	result, err := metadataIn(resultDir)
	if err != nil {
		return out, err
	}

	towards := baseDir
	if scale == 1 {
		towards = resultDir
	}
	s, err := newScaler(scale, towards, result.Task, model.Classes(resultDir), result.Unit)
	if err != nil {
		return out, err
	}

	u := update{baseDir: baseDir, baseBits: result.BaseBits, fromZero: o.ReinitWeights || (baseDir == "" && !isExported(resultDir))}
	err = exportdir.Write(dir, exportdir.Model, func(tmp string) (err error) {
		if err := copyAllButWeights(tmp, resultDir); err != nil {
			return err
		}
		if out, err = s.writeBetween(tmp, towards, resultDir, u, o); err != nil {
			return fmt.Errorf("scale %s towards %s: %w", resultDir, towards, err)
		}

		if o.GGUF {
			return out.withGGUF(dir)(tmp)
		}
		return nil
	})
	if err != nil {
		return out, err
	}

	out.Unscaled = s.unscaledIn(dir)
	out.SHA256, err = newWeightsSHA256(dir)
	return out, err
}

// unscaledIn lists the parameters of the model in dir that were not interpolated. That includes the head of a
// classifier on an embedding model, which is stored in a separate file.
func (s *scaler) unscaledIn(dir string) []string {
	slices.Sort(s.unscaled)
	if s.scale < 1 && sentence.HasClassifier(dir) {
		return append(s.unscaled, sentence.HeadModule+".bias", sentence.HeadModule+".weight")
	}
	return s.unscaled
}

// writeBetween writes the interpolated weights of a full model to dir, which has its other files. u says what it was trained from.
func (s *scaler) writeBetween(dir, baseDir, resultDir string, u update, o MergeOptions) (out Scaled, err error) {
	traits, err := model.ReadTraits(baseDir)
	if err != nil {
		return out, err
	}

	base, err := safetensors.OpenDir(baseDir)
	if err != nil {
		return out, err
	}
	defer func() { err = errors.Join(err, base.Close()) }()

	result, err := safetensors.OpenDir(resultDir)
	if err != nil {
		return out, err
	}
	defer func() { err = errors.Join(err, result.Close()) }()

	s.adjust = func(name string, x []float32) {
		if traits.Tied && name == traits.LMHead+".weight" {
			foldTiedScale(x, traits.HeadScale)
		}
	}

	infos := slices.DeleteFunc(slices.Clone(result.Tensors()), func(t safetensors.Info) bool {
		return !t.DType.Float() || traits.UnusedAs(t.Name).Kept
	})
	infos = append(infos, keptTensors(result, traits)...)

	u.tensors = infos
	u.value = func(t safetensors.Info, dst []float32) error {
		inBase, err := counterpart(base, traits, t)
		if err != nil {
			return err
		}
		if err := result.Float32(t.Name, dst); err != nil {
			return err
		}
		return s.apply(dst, t.Name, base, inBase)
	}

	switch {
	case !o.GGUF && s.scale == 1: // The weights are only copied.
		err = writeModel(dir, infos, shardSize, u.value)

	case !o.GGUF:
		out.Precision, err = u.write(dir, shardSize, storedChoice(infos, false))

	default:
		if s.scale != 1 {
			setFloat32(infos)
			if err := markFloat32(dir); err != nil {
				return out, err
			}
		}
		out.Precision, err = u.write(dir, shardSize, ggufChoice(o.Dtype))
	}
	return out, err
}

// counterpart returns the base model's name for a fine-tuned tensor, or "" for a new head or pooler.
func counterpart(base *safetensors.Dir, traits nn.Traits, t safetensors.Info) (string, error) {
	name := traits.ParamName(t.Name)
	all := base.Tensors()
	i := slices.IndexFunc(all, func(b safetensors.Info) bool { return traits.ParamName(b.Name) == name })
	if i < 0 {
		// The files may hold the parameter only under the name of a tied copy.
		i = slices.IndexFunc(all, func(b safetensors.Info) bool { return traits.TiedTo(b.Name) == name })
	}
	if original := traits.TiedTo(t.Name); i < 0 && original != "" {
		// Fine-tuning has untied this tensor. In the base model, it still shares the original's values.
		i = slices.IndexFunc(all, func(b safetensors.Info) bool { return traits.ParamName(b.Name) == original })
	}

	inPooler := traits.Pooler != "" && strings.HasPrefix(name, traits.Pooler+".")
	switch {
	case i >= 0 && slices.Equal(all[i].Shape, t.Shape):
		return all[i].Name, nil
	case methods.InHead(name) || inPooler:
		return "", nil
	}
	return "", fmt.Errorf("the base model has no parameter %s of shape %v; use the model that the result was trained from",
		name, t.Shape)
}

// copyAllButWeights copies a model's tokenizer, templates, modules, configuration and metadata from srcDir to dir.
func copyAllButWeights(dir, srcDir string) error {
	if err := copyFiles(dir, srcDir); err != nil {
		return err
	}
	if err := copyNamedTemplates(dir, srcDir, Settings{}); err != nil {
		return err
	}
	if err := copyModules(dir, srcDir); err != nil {
		return err
	}

	for _, name := range []string{configFile, metadataFile} {
		text, err := bounded.ReadFile(filepath.Join(srcDir, name), bounded.Config)
		if name == metadataFile && errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// copyModules copies a full model's sentence-transformers modules, such as its pooling, from srcDir to dir.
func copyModules(dir, srcDir string) error {
	classifier, err := ReadPooledClassifier(srcDir)
	if err != nil {
		return err
	}
	if classifier.TaskType != "" {
		return writeEmbeddingModules(dir, srcDir, classifier)
	}

	m, err := metadataIn(srcDir)
	if err != nil {
		return err
	}
	return writeModules(dir, srcDir, Settings{TaskType: m.Task, Input: m.InputFormat})
}
