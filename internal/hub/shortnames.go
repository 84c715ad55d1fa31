package hub

import (
	"regexp"
	"strings"
)

// owners matches the short names from the time before every model had an owner, by the model's present owner.
// Tutorials and old adapters use them. No new ones arise, so any other name without an owner is a directory.
var owners = map[string]*regexp.Regexp{
	"google-bert": regexp.MustCompile(`^bert-(base|large)-(cased|uncased|chinese|german|multilingual)[a-z-]*$`),
	"distilbert":  regexp.MustCompile(`^(distilbert-base-(cased|uncased|german|multilingual)[a-z2-]*|distilgpt2|distilroberta-base)$`),
	"FacebookAI": regexp.MustCompile(
		`^(roberta-(base|large|large-mnli)|xlm-roberta-(base|large|large-finetuned-conll0[23]-[a-z]+))$`),
	"openai-community": regexp.MustCompile(`^(gpt2(-medium|-large|-xl)?|roberta-(base|large)-openai-detector)$`),
	"google-t5":        regexp.MustCompile(`^t5-(small|base|large|3b|11b)$`),
}

// withOwner returns the full name for a short one, such as gpt2 or gpt2@REVISION, and any other name unchanged.
func withOwner(name string) string {
	id, _, _ := strings.Cut(name, "@")
	for owner, names := range owners {
		if names.MatchString(id) {
			return owner + "/" + name
		}
	}
	return name
}
