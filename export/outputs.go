package export

import "carillon/job/tasks"

// outputWriter holds the parts of an export that depend on what the model predicts, such as tokens, classes or a vector.
type outputWriter struct {
	// ownClass always sets "architectures" in config.json to the task's class, such as BertForSequenceClassification.
	// Without it, "architectures" changes only if the base model has a head for a different task.
	ownClass bool
	// labels returns the names of the head's outputs for id2label. It is nil without a classification or regression head.
	labels func(Settings) []string

	// bare means that the model is saved without a head, so its tensor names lack the family's prefix, such as "bert.".
	bare bool
	// float32Output keeps the head's output layer in float32, whatever the type of the other weights is.
	float32Output bool

	// modules, if not nil, writes the files of sentence-transformers to dir.
	modules func(dir, baseDir string, settings Settings) error
	// generates means that the model writes text, and so has a generation_config.json.
	generates bool
}

// writerFor returns the writer for a task's output, or the zero value for an unknown task.
func writerFor(task tasks.Task) outputWriter {
	switch task.Output() {
	case tasks.NextTokens, tasks.TargetTokens:
		return outputWriter{generates: true}
	case tasks.MaskedTokens:
		return outputWriter{ownClass: true}
	case tasks.OneClass, tasks.ClassSet, tasks.TokenClasses:
		return outputWriter{ownClass: true, labels: func(s Settings) []string { return s.Labels }}
	case tasks.Number:
		w := outputWriter{
			ownClass:      true,
			labels:        func(Settings) []string { return []string{"LABEL_0"} },
			float32Output: true, // The layer is scaled to the targets, which may exceed float16's maximum of 65,504.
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
