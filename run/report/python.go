package report

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"carillon/export"
	"carillon/export/inspect"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model/sentence"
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

// pooledUsage returns Python code that runs a model whose head takes the pooled embeddings of one text, or of a pair.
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

// loadingCode returns the lines of Python that open a result with its library.
func loadingCode(library string, task tasks.Task, name, base string, r inspect.Report) string {
	if r.Multimodal && !task.HasHead() {
		// Avoid AutoModelForCausalLM, which may choose a class whose module names differ from those in the saved weights.
		const load = "from transformers import AutoModelForImageTextToText\n\nmodel = AutoModelForImageTextToText.from_pretrained(%q)\n"
		if library != "peft" {
			return fmt.Sprintf(load, name)
		}
		return fmt.Sprintf("from peft import PeftModel\n"+load+"model = PeftModel.from_pretrained(model, %q)\n", cmp.Or(base, "BASE MODEL"),
			name)
	}

	if task.Output() == tasks.Vector {
		return fmt.Sprintf("from sentence_transformers import SentenceTransformer\n\nmodel = SentenceTransformer(%q)\n", name)
	}

	headArgs := headArguments(task, len(r.Labels))
	canMerge := r.Kind != inspect.Adapter || job.MethodNamed(r.Method).Merges
	if task == tasks.Reranker && canMerge {
		return fmt.Sprintf("from sentence_transformers import CrossEncoder\n\nmodel = CrossEncoder(%q%s)\n", name, headArgs)
	}

	loader := task.HF().Class
	switch library {
	case "peft":
		return fmt.Sprintf("from peft import AutoPeftModel%s\n\nmodel = AutoPeftModel%[1]s.from_pretrained(%q%s)\n", loader, name, headArgs)
	case "adapters":
		return fmt.Sprintf("import adapters\nfrom transformers import AutoModel%s\n\nmodel = AutoModel%[1]s.from_pretrained(%q%s)\n"+
			"adapters.init(model)\nmodel.load_adapter(%q, set_active=True, use_safetensors=True)\n",
			loader, cmp.Or(base, "BASE MODEL"), headArgs, name)
	}
	return fmt.Sprintf("from transformers import AutoModel%s\n\nmodel = AutoModel%[1]s.from_pretrained(%q)\n", loader, name)
}

// headArguments returns the Python arguments that describe a task's head, such as ", num_labels=3".
func headArguments(task tasks.Task, classes int) string {
	switch task.Output() {
	case tasks.ClassSet:
		return fmt.Sprintf(`, num_labels=%d, problem_type=%q`, classes, task.HF().ProblemType)
	case tasks.OneClass, tasks.TokenClasses:
		return fmt.Sprintf(", num_labels=%d", classes)
	case tasks.Number:
		return ", num_labels=1"
	case tasks.NextTokens, tasks.MaskedTokens, tasks.TargetTokens, tasks.Vector:
		// Language models and embedding models need no arguments.
	}
	return ""
}

// thresholdUsage returns the lines of Python that apply the stored threshold.
func thresholdUsage(r inspect.Report, name, base string) string {
	tokenizer := name
	if r.Kind == inspect.Adapter {
		tokenizer = cmp.Or(base, "BASE MODEL")
	}

	lines := []string{
		"from transformers import AutoTokenizer",
		"",
		fmt.Sprintf("tokenizer = AutoTokenizer.from_pretrained(%q)", tokenizer),
		`inputs = tokenizer("Some text", return_tensors="pt", return_token_type_ids=False)`,
		"logits = model.eval()(**inputs).logits[0]",
		decisionInPython(r),
	}
	return strings.Join(lines, "\n")
}
