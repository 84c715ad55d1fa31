package report

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"carillon/internal/hub"
	"carillon/internal/model/inspect"
	"carillon/internal/model/sentence"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model/export"
)

const textUsage = `from sentence_transformers import SentenceTransformer

model = SentenceTransformer(%q)
logits = model.encode("Some text", convert_to_tensor=True)
`

const pairUsage = `import torch
from sentence_transformers import SentenceTransformer, models

model = SentenceTransformer(%q)
head = models.Dense.load(%[1]q, subfolder="` + hub.ClassifierDir + `").linear.requires_grad_(False)
u, v = model.encode(["Some text", "Another text"], convert_to_tensor=True).cpu()
logits = head(` + sentence.PairFeaturesInPython + `)
`

// pooledUsage returns the lines of Python that predict with a classifier on an embedding model.
func pooledUsage(name string, r inspect.Report, input job.InputFormat) string {
	code := fmt.Sprintf(textUsage, name)
	if input.Embeddings == 2 {
		code = fmt.Sprintf(pairUsage, name)
	}

	if r.Task == tasks.Regression {
		return code + "print(logits.item())\n"
	}
	return code + decisionInPython(r)
}

// decisionInPython returns the lines of Python that print a classifier's prediction for its logits.
func decisionInPython(r inspect.Report) string {
	var labels []string
	for _, label := range r.Labels {
		labels = append(labels, strconv.Quote(label))
	}

	decision := "labels[logits.argmax()]"
	threshold := cmp.Or(r.Threshold, job.DefaultThreshold)

	switch {
	case r.Task == tasks.MultiLabel:
		decision = fmt.Sprintf("[label for label, p in zip(labels, logits.sigmoid()) if p > %g]", threshold)
	case len(labels) == 2:
		decision = fmt.Sprintf("labels[1] if logits.softmax(-1)[1] > %g else labels[0]", threshold)
	}

	return fmt.Sprintf("labels = [%s]\nprint(%s)\n", strings.Join(labels, ", "), decision)
}

// PooledNote says how to use the export in dir from Python if it is a classifier on pooled embeddings, which
// transformers' pipeline cannot load. It returns "" for other exports.
func PooledNote(dir string) string {
	if !sentence.HasClassifier(dir) {
		return ""
	}

	const forPipeline = "; for transformers' pipeline, train with pooling: none"
	input, _ := export.ReadInputFormat(dir) // An unreadable format is reported when the model is loaded.
	if input.ReadsPairs() {
		return fmt.Sprintf("in Python, sentence-transformers gives only the embeddings u and v of a pair; for the logits, apply "+
			"the Dense module in %s/ to %s", hub.ClassifierDir, sentence.PairFeaturesInPython) + forPipeline
	}
	return "in Python, the classifier opens with sentence-transformers" + forPipeline
}
