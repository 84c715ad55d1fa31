package hub

import (
	"regexp"
	"strings"
)

// owners maps organizations on the Hugging Face Hub to the legacy names of their models, which lack an owner:
// gpt2 is now openai-community/gpt2. Tutorials and old adapters still use such names. The Hub creates no new ones,
// so any other name without an owner is taken for a local directory.
var owners = map[string]*regexp.Regexp{
	"google-bert": regexp.MustCompile(`^bert-(base|large)-(cased|uncased|chinese|german|multilingual)[a-z-]*$`),
	"distilbert":  regexp.MustCompile(`^(distilbert-base-(cased|uncased|german|multilingual)[a-z2-]*|distilgpt2|distilroberta-base)$`),
	"FacebookAI": regexp.MustCompile(
		`^(roberta-(base|large|large-mnli)|xlm-roberta-(base|large|large-finetuned-conll0[23]-[a-z]+))$`),
	"openai-community": regexp.MustCompile(`^(gpt2(-medium|-large|-xl)?|roberta-(base|large)-openai-detector)$`),
	"google-t5":        regexp.MustCompile(`^t5-(small|base|large|3b|11b)$`),
}

// IsShortName reports whether a name without an owner, such as gpt2, is that of a model on the Hub.
func IsShortName(name string) bool { return withOwner(name) != name }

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
