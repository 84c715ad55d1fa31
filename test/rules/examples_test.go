package rules

import (
	"encoding/csv"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Emails that share a long phrase come from a template, and a score on them would mostly measure memory.
func TestNoExampleEmailRepeatsAnother(t *testing.T) {
	const phraseLength = 8 // words

	word := regexp.MustCompile(`\w+`)
	fileOf := map[string]string{}

	for _, name := range []string{"mails.csv", "new-mails.csv"} {
		text, err := os.ReadFile("recipes/data/" + name)
		if err != nil {
			t.Fatal(err)
		}
		rows, err := csv.NewReader(strings.NewReader(string(text))).ReadAll()
		if err != nil {
			t.Fatal(err)
		}

		body := slices.Index(rows[0], "body")
		for _, row := range rows[1:] {
			words := word.FindAllString(strings.ToLower(row[body]), -1)
			length := min(phraseLength, len(words))

			for i := range len(words) - length + 1 {
				phrase := strings.Join(words[i:i+length], " ")
				if earlier, seen := fileOf[phrase]; seen {
					t.Fatalf("%s repeats %q from %s", name, phrase, earlier)
				}
				fileOf[phrase] = name
			}
		}
	}
}
