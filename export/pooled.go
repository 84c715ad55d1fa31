package export

import (
	"errors"
	"fmt"
	"strings"

	"carillon/internal/safetensors"
	"carillon/job/tasks"
	"carillon/model/sentence"
)

// pooledHead is the head of a classifier on an embedding model: a linear layer on the pooled embedding.
//
// No classifier class of transformers pools in the same way, so loading the model as one would give wrong predictions.
// Its config.json or adapter_config.json therefore describes a plain embedding model, and the head is stored beside it.
type pooledHead struct {
	task  tasks.Task
	layer *sentence.Classifier
}

// withoutPooledHead converts a classifier on an embedding model to that embedding model, by moving the head from the
// trained tensors into the settings. For any other model, it returns the settings and tensors unchanged.
func (s Settings) withoutPooledHead(trained []safetensors.Tensor) (Settings, []safetensors.Tensor) {
	if s.Input.Embeddings == 0 {
		return s, trained
	}

	head, rest := splitHead(trained)
	s.head = pooledHead{task: s.TaskType, layer: &sentence.Classifier{}}
	s.TaskType = tasks.Embedding

	for _, t := range head {
		if strings.HasSuffix(t.Name, ".bias") {
			s.head.layer.Bias = t.Data
		} else {
			s.head.layer.Weight = t.Data
		}
	}
	return s, rest
}

// readPooledHead reads the head of the classifier in dir, which its metadata describes.
func readPooledHead(dir string, task tasks.Task, labels []string) (pooledHead, error) {
	layer, err := sentence.ReadClassifier(dir)
	if err != nil {
		return pooledHead{}, err
	}
	if outputs := max(1, len(labels)); len(layer.Bias) != outputs {
		return pooledHead{}, fmt.Errorf("%s has %d outputs; %s expects %d",
			sentence.ClassifierWeights, len(layer.Bias), metadataFile, outputs)
	}

	return pooledHead{task: task, layer: layer}, nil
}

// errNoMetadata is returned for a directory that has a pooled head, but no carillon.json that describes it. Without
// this error, the classifier would silently load as a plain embedding model.
var errNoMetadata = errors.New("it has " + sentence.ClassifierWeights + ", but no " + metadataFile + " that describes the classifier")

// ReadPooledClassifier returns the settings of the full model in dir, if it is a classifier on an embedding model.
// For any other model, it returns the zero Settings.
func ReadPooledClassifier(dir string) (Settings, error) {
	m, err := metadataIn(dir)
	if err != nil {
		return Settings{}, err
	}
	if m.Embeddings == 0 {
		if sentence.HasClassifier(dir) {
			return Settings{}, fmt.Errorf("%s: %w", dir, errNoMetadata)
		}
		return Settings{}, nil
	}

	head, err := readPooledHead(dir, m.Task, m.Labels)
	if err != nil {
		return Settings{}, fmt.Errorf("%s: %w", dir, err)
	}

	modules, err := sentence.Read(dir)
	return Settings{TaskType: m.Task, Labels: m.Labels, Pooling: modules.Pooling, Input: m.InputFormat, head: head}, err
}
