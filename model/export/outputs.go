package export

import "carillon/job/tasks"

// outputWriter is the part of an export that depends on its task's tasks.Output.
type outputWriter struct {
	// ownClass says that config.json always gets the task's class. Otherwise it keeps the base model's, unless that has a
	// head for another task.
	ownClass bool
	// labels returns the names of the head's outputs for id2label. It is nil without a classification or regression head.
	labels func(Settings) []string

	// bare says that the result is a model without a head, so the names of its tensors lack the family's root.
	bare bool
	// float32Output keeps the head's output layer in float32, whatever the type of the other weights is.
	float32Output bool

	// modules writes the files of sentence-transformers to dir. from is the base model's directory. It may be nil.
	modules func(dir, from string, settings Settings) error
	// generation completes generation_config.json of the model in dir, after its chat template was written. It may be nil.
	generation func(dir string) error
}

// writerFor returns the writer for a task's output, or the zero value for an unknown task.
func writerFor(task tasks.Task) outputWriter {
	switch task.Output() {
	case tasks.NextTokens:
		return outputWriter{generation: writeStopTokens}
	case tasks.TargetTokens:
		return outputWriter{}
	case tasks.MaskedTokens:
		return outputWriter{ownClass: true}
	case tasks.OneClass, tasks.ClassSet, tasks.TokenClasses:
		return outputWriter{ownClass: true, labels: func(s Settings) []string { return s.Labels }}
	case tasks.Number:
		w := outputWriter{
			ownClass:      true,
			labels:        func(Settings) []string { return []string{"LABEL_0"} },
			float32Output: true, // The layer is scaled to the targets' unit, and float16 ends at 65,504.
		}
		if task == tasks.Reranker {
			w.modules = writeCrossEncoder
		}

		return w
	case tasks.Vector:
		return outputWriter{ownClass: true, bare: true, modules: writeEmbeddingModules}
	}

	return outputWriter{}
}
