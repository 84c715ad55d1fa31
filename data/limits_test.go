package data

import (
	"fmt"
	"strings"
	"testing"

	"carillon/job"
	"carillon/job/recipe"
)

func TestClassesHaveALimit(t *testing.T) {
	full := maxClasses
	t.Cleanup(func() { maxClasses = full })
	maxClasses = 5

	for typ, line := range map[string]string{
		"classification": `{"text": "text %d", "label": "c%d"}`,
		"multi_label":    `{"text": "text %d", "label": ["c0", "c%d"]}`,
		"token_cls":      `{"tokens": ["a", "%d"], "ner_tags": ["c0", "c%d"]}`,
	} {
		for _, classes := range []int{5, 6} {
			path := file(t, "x.jsonl", numberedLines(60, func(i int) string { return fmt.Sprintf(line, i, i%classes) }))
			_, _, err := planned(t, recipe.New("base", job.Dataset{Path: path, Type: typ}), modelFor(t, ""), false)

			isRefused := err != nil && strings.Contains(err.Error(), "there are 6 classes, and the limit is 5")
			if (classes == 5 && err != nil) || (classes == 6 && !isRefused) {
				t.Errorf("%s with %d classes: err = %v", typ, classes, err)
			}
		}
	}
}

func TestRenamingClassesDoesNotCompareThemInPairs(t *testing.T) {
	const classes = 1000

	var oldNames, labels []string
	for i := range classes {
		oldNames = append(oldNames, fmt.Sprint("Old ", i))
		labels = append(labels, fmt.Sprint("New ", i))
	}

	allocations := testing.AllocsPerRun(1, func() {
		s := make(exampleSet, 1)
		s[0].Label = "Old 999"
		if !s.renameClasses(oldNames, labels) || s[0].Label != "New 999" {
			t.Errorf("the label is %q, want New 999", s[0].Label)
		}
	})
	if allocations > 20*classes {
		t.Errorf("%v allocations for %d classes", allocations, classes)
	}
}
