package report

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/export/inspect"
)

func TestTextIsNoMarkup(t *testing.T) {
	for text, want := range map[string]string{
		"seq_cls, 0.5 (95 %)":    "seq_cls, 0.5 (95 %)",
		"<img src=x> &amp;":      `\<img src=x\> \&amp;`,
		`in|out \|`:              `in\|out \\\|`,
		"*a* _b_ ~c~ `d` $e$":    "\\*a\\* \\_b\\_ \\~c\\~ \\`d\\` \\$e\\$",
		"![a](b) # :smile:":      `!\[a\](b) \# \:smile\:`,
		"http://a www.b.org c@d": `http\://a www\.b.org c\@d`,
		"a\n\n# b\r\x1b\u202e":   `a␊␊\# b␍␛\\u202e`,
	} {
		if got := markdownText(text); got != want {
			t.Errorf("%q gives %s, want %s", text, got, want)
		}
	}
}

func TestCodeCannotEndItsBlock(t *testing.T) {
	var m markdown
	m.code("yaml", "system: |\n  ````\n  <b>\n")

	if want := "\n`````yaml\nsystem: |\n  ````\n  <b>\n`````\n"; m.String() != want {
		t.Errorf("got %q, want %q", m.String(), want)
	}
}

func TestACardShowsLabelsAsText(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "model")
	if err := os.CopyFS(dir, os.DirFS("../../model/testdata/bert-cls")); err != nil {
		t.Fatal(err)
	}

	var config map[string]any
	text, err := os.ReadFile(filepath.Join(dir, "config.json"))
	if err != nil || json.Unmarshal(text, &config) != nil {
		t.Fatalf("config.json: %s, %v", text, err)
	}
	config["id2label"] = map[string]string{"0": "<img src=x>", "1": "in|out", "2": "a\n```\n\x1b[2J"}
	delete(config, "label2id")
	text, _ = json.Marshal(config)
	if err := os.WriteFile(filepath.Join(dir, "config.json"), text, 0o644); err != nil {
		t.Fatal(err)
	}

	card, err := Card(t.Context(), "ann/_tuned_", dir)
	for _, want := range []string{"\n# \\_tuned\\_\n", "\n| classes | \\<img src=x\\>, in\\|out, a␊\\`\\`\\`␊␛\\[2J |\n"} {
		if err != nil || !strings.Contains(card, want) {
			t.Errorf("error %v; the card lacks %q:\n%s", err, want, card)
		}
	}
}

func TestLabelsInPythonAreLiterals(t *testing.T) {
	got := decisionInPython(inspect.Report{Labels: []string{`a"] + b + ["`, "c\n\\", "\x1b\u202e"}})
	if want := `labels = ["a\"] + b + [\"", "c\n\\", "\x1b\u202e"]` + "\n"; !strings.HasPrefix(got, want) {
		t.Errorf("got %s", got)
	}
}
