package export

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/internal/bounded"
	"carillon/internal/model/sentence"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/model"
	"carillon/nn"
)

// Scaled describes a model whose weights are base + scale x (result - base): WiSE-FT (Wortsman et al. 2022, "Robust
// fine-tuning of zero-shot models", equation 1). A head that the base lacks, or has for other classes or another unit, has nothing
// to be moved towards, and keeps the result's values.
type Scaled struct {
	SHA256   string   // of the weights, in hex
	Unscaled []string // the parameters that keep the result's values
}

// scaler moves a result's parameters towards the base model's. A nil scaler leaves them as they are.
type scaler struct {
	scale    float64
	sameHead bool // the base's head predicts the same classes, in the same unit, or only a score
	unscaled []string
	adjust   func(name string, x []float32) // makes the base's values those that training started from; may be nil
}

func newScaler(scale float64, baseDir string, task tasks.Task, labels []string, unit job.Scale) (*scaler, error) {
	if !(scale >= 0 && scale <= 1) {
		return nil, fmt.Errorf("scale %v: expected a number from 0 (the base model) to 1 (the result)", scale)
	}
	if !model.IsRegression(baseDir) {
		return &scaler{scale: scale, sameHead: len(labels) > 0 && slices.Equal(labels, model.Classes(baseDir))}, nil
	}
	from, err := ReadInputFormat(baseDir)
	return &scaler{scale: scale, sameHead: task.HasGroups() || unit != (job.Scale{}) && unit.Near(from.Unit)}, err
}

// apply scales dst, the result's values of a parameter. inBase is its name in base, or "". Each product is rounded, so that
// all machines give the same bits.
func (s *scaler) apply(dst []float32, name string, base *safetensors.Dir, inBase string) error {
	if s == nil || s.scale == 1 {
		return nil
	}
	if inBase == "" || methods.InHead(name) && !s.sameHead {
		s.unscaled = append(s.unscaled, name)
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

// ScaleModel makes dir the Scaled model between the base model in baseDir and the full model in resultDir, which was trained
// from it. scale is in [0, 1]. Data types, configuration and tokenizer are the result's. It is an error if the two
// differ in other parameters than their heads.
func ScaleModel(dir, baseDir, resultDir string, scale float64) (out Scaled, err error) {
	if sameDir(dir, baseDir) || sameDir(dir, resultDir) {
		return out, fmt.Errorf("%s is the directory of the base model or of the result; name another one", dir)
	}
	result, err := metadataIn(resultDir)
	if err != nil {
		return out, err
	}
	s, err := newScaler(scale, baseDir, result.Task, model.Classes(resultDir), result.Unit)
	if err != nil {
		return out, err
	}
	err = publish(dir, checkEarlierModel, func(tmp string) (err error) {
		if out.SHA256, err = s.writeBetween(tmp, baseDir, resultDir); err != nil {
			return fmt.Errorf("scale %s towards %s: %w", resultDir, baseDir, err)
		}
		return copyDescription(tmp, resultDir)
	})
	if err != nil {
		return out, err
	}

	out.Unscaled = s.unscaledIn(dir)
	out.SHA256, err = hashWithHead(dir, out.SHA256)
	return out, err
}

// unscaledIn returns Scaled.Unscaled for the model that was written to dir.
func (s *scaler) unscaledIn(dir string) []string {
	if s.scale < 1 && sentence.HasClassifier(dir) {
		return append(s.unscaled, sentence.HeadModule+".bias", sentence.HeadModule+".weight")
	}
	return s.unscaled
}

// writeBetween writes the scaled weights of a full model, and returns their hash.
func (s *scaler) writeBetween(dir, baseDir, resultDir string) (sum string, err error) {
	names, err := model.ReadTraits(baseDir)
	if err != nil {
		return "", err
	}
	base, err := safetensors.OpenDir(baseDir)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, base.Close()) }()
	result, err := safetensors.OpenDir(resultDir)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, result.Close()) }()
	s.adjust = func(name string, x []float32) {
		if names.Tied && name == names.LMHead+".weight" {
			foldTiedScale(x, names.HeadScale)
		}
	}
	infos := slices.DeleteFunc(slices.Clone(result.Tensors()), func(t safetensors.Info) bool {
		return !t.DType.Float() || names.UnusedAs(t.Name).Kept
	})
	return writeModel(dir, append(infos, keptTensors(result, names)...), shardSize, func(t safetensors.Info, dst []float32) error {
		inBase, err := counterpart(base, names, t)
		if err != nil {
			return err
		}
		if err := result.Float32(t.Name, dst); err != nil {
			return err
		}
		return s.apply(dst, t.Name, base, inBase)
	})
}

// counterpart returns the name in base of a result's tensor, or "" for a new head or pooler.
func counterpart(base *safetensors.Dir, names nn.Traits, t safetensors.Info) (string, error) {
	name := names.ParamName(t.Name)
	all := base.Tensors()
	i := slices.IndexFunc(all, func(b safetensors.Info) bool { return names.ParamName(b.Name) == name })
	if i < 0 { // files may hold only a copy
		i = slices.IndexFunc(all, func(b safetensors.Info) bool { return names.TiedTo(b.Name) == name })
	}
	if original := names.TiedTo(t.Name); i < 0 && original != "" { // the result has untied it
		i = slices.IndexFunc(all, func(b safetensors.Info) bool { return names.ParamName(b.Name) == original })
	}
	switch {
	case i >= 0 && slices.Equal(all[i].Shape, t.Shape):
		return all[i].Name, nil
	case methods.InHead(name) || names.Pooler != "" && strings.HasPrefix(name, names.Pooler+"."):
		return "", nil
	}
	return "", fmt.Errorf("the base model has no parameter %s of shape %v; use the model that the result was trained from",
		name, t.Shape)
}

// copyDescription copies what a model's directory has besides its weights.
func copyDescription(dir, from string) error {
	if err := copyFiles(dir, from); err != nil {
		return err
	}
	if err := copyNamedTemplates(dir, from, Settings{}); err != nil {
		return err
	}
	if err := copyModules(dir, from); err != nil {
		return err
	}
	for _, name := range []string{configFile, metadataFile} {
		text, err := bounded.ReadFile(filepath.Join(from, name), bounded.Config)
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

// copyModules copies the modules of sentence-transformers that a full model has.
func copyModules(dir, from string) error {
	classifier, err := ReadPooledClassifier(from)
	if err != nil {
		return err
	}
	if classifier.TaskType != "" {
		return writeEmbeddingModules(dir, from, classifier)
	}

	m, err := metadataIn(from)
	if err != nil {
		return err
	}
	return writeModules(dir, from, Settings{TaskType: m.Task, Input: m.InputFormat})
}
