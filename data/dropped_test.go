package data

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/tasks"
)

func TestDroppedCharactersGetAWarning(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../internal/tokenizer/testdata/small-gpt2")); err != nil {
		t.Fatal(err)
	}

	// Like SmolLM's, this vocabulary lacks the byte 4, which GPT-2's alphabet writes as Ą.
	path := filepath.Join(dir, "tokenizer.json")
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, bytes.Replace(content, []byte(`"Ą"`), []byte(`"ĄĄ"`), 1), 0o644); err != nil {
		t.Fatal(err)
	}
	tok, err := tokenizer.Open(dir, "")
	if err != nil {
		t.Fatal(err)
	}

	c := corpusOf(text("a b"), text("a\x04b"), text("\x04 c"))
	_, r, err := c.tokenizeRows(t.Context(), rowSettingsOf(job.Spec{SequenceLen: 128, TaskType: tasks.CausalLM}), tok, 0)

	const want = "drops characters from 2 examples, such as U+0004 in "
	if err != nil || len(r.ModelWarnings) != 1 || !strings.Contains(r.ModelWarnings[0], want) {
		t.Errorf("%q, %v; want %q", r.ModelWarnings, err, want)
	}
}

func TestAllTextsOfAnExampleAreChecked(t *testing.T) {
	x := schema.Example{
		Text:      "q",
		Positives: []string{"p"},
		Negatives: []string{"n"},
		Messages:  []chat.Message{{Content: "m"}},
		Rejected:  &chat.Message{Content: "r"},
	}
	if got := allText(x); got != "qpnmr" {
		t.Errorf("%q, want the query, both documents, the message and the rejected answer", got)
	}
}
