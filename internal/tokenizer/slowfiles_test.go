package tokenizer

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// modelPart holds the vocabulary and merges of a tokenizer.json.
type modelPart struct {
	Model struct {
		Vocab  map[string]int  `json:"vocab"`
		Merges json.RawMessage `json:"merges"`
	} `json:"model"`
}

func readModelPart(t *testing.T, name string) (part modelPart) {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", name, FileName))
	if err == nil {
		err = json.Unmarshal(data, &part)
	}
	if err != nil {
		t.Fatal(err)
	}
	return part
}

// A BERT with vocab.txt gives the tokens that it gives with tokenizer.json.
func TestVocabTxt(t *testing.T) {
	for _, name := range []string{"bert-uncased", "bert-cased"} {
		vocab := readModelPart(t, name).Model.Vocab
		lines := make([]string, len(vocab))
		for token, id := range vocab {
			lines[id] = token
		}

		dir := t.TempDir()
		config, err := os.ReadFile(filepath.Join("testdata", name, "tokenizer_config.json"))
		if err != nil {
			t.Fatal(err)
		}
		writeText(t, filepath.Join(dir, "tokenizer_config.json"), string(config))
		writeText(t, filepath.Join(dir, bertVocab), strings.Join(lines, "\n")+"\n")

		tok, err := Open(dir, "")
		if err != nil {
			t.Fatal(err)
		}
		for _, g := range readLines[golden](t, filepath.Join("testdata", name, "goldens.jsonl")) {
			if got := tok.Encode(g.Text, nil); !slices.Equal(got, g.IDs) {
				t.Errorf("%s: %q gives %v, want %v", name, g.Text, got, g.IDs)
			}
		}
		if tok.LowercasesCasedVocabulary() {
			t.Errorf("%s has do_lower_case, and still counts as lowercased by accident", name)
		}

		// BioBERT has only its cased vocab.txt.
		writeText(t, filepath.Join(dir, "tokenizer_config.json"), "{}")
		if tok, err = Open(dir, "BertTokenizer"); err != nil || tok.LowercasesCasedVocabulary() != (name == "bert-cased") {
			t.Errorf("%s without do_lower_case is misjudged: %v", name, err)
		}
	}
}

// The ids are those of transformers' GPT2Tokenizer and RobertaTokenizer (4.57) with the same files.
func TestVocabJSONAndMerges(t *testing.T) {
	const text1, text2 = "Red <mask> 123 blue's  sky\n", "Ünïcode 東京<|endoftext|> the end"
	for _, tt := range []struct {
		class   string
		special []string
		want    [][]int32
	}{
		{"GPT2Tokenizer", []string{"<|endoftext|>"}, [][]int32{
			{49, 275, 220, 27, 76, 290, 74, 29, 220, 16, 17, 18, 698, 550, 410, 220, 1600, 88, 198},
			{127, 250, 77, 127, 107, 66, 661, 68, 220, 162, 251, 109, 160, 118, 105, 2000, 264, 776},
		}},
		{"RobertaTokenizer", []string{"<s>", "<pad>", "</s>", "<unk>", "<mask>"}, [][]int32{
			{2000, 49, 275, 2004, 220, 16, 17, 18, 698, 550, 410, 220, 1600, 88, 198, 2002},
			{2000, 127, 250, 77, 127, 107, 66, 661, 68, 220, 162, 251, 109, 160, 118, 105, 27, 91, 497, 607, 770, 91, 29, 264, 776, 2002},
		}},
	} {
		model := readModelPart(t, "qwen2").Model
		for _, token := range tt.special {
			model.Vocab[token] = len(model.Vocab)
		}

		var merges [][]string
		if err := json.Unmarshal(model.Merges, &merges); err != nil {
			t.Fatal(err)
		}
		text := "#version: 0.2\n"
		for _, pair := range merges {
			text += strings.Join(pair, " ") + "\n"
		}

		dir := t.TempDir()
		writeJSON(t, filepath.Join(dir, bpeVocab), model.Vocab)
		writeText(t, filepath.Join(dir, bpeMerges), text)
		writeJSON(t, filepath.Join(dir, "tokenizer_config.json"), map[string]string{"tokenizer_class": tt.class})

		tok, err := Open(dir, "")
		if err != nil {
			t.Fatal(err)
		}
		for i, text := range []string{text1, text2} {
			if got := tok.AddSpecialTokens(tok.Encode(text, nil), nil); !slices.Equal(got, tt.want[i]) {
				t.Errorf("%s: %q gives %v, want %v", tt.class, text, got, tt.want[i])
			}
		}
	}
}

// Files of other classes have the same names.
func TestUnknownSlowTokenizers(t *testing.T) {
	for name, class := range map[string]string{bertVocab: "BertJapaneseTokenizer", bpeMerges: "Qwen2Tokenizer"} {
		dir := t.TempDir()
		writeText(t, filepath.Join(dir, name), "[UNK]\n[CLS]\n[SEP]\n")
		writeJSON(t, filepath.Join(dir, "tokenizer_config.json"), map[string]string{"tokenizer_class": class})
		if _, err := Open(dir, ""); err == nil || !strings.Contains(err.Error(), "no tokenizer.json, which class "+class+" needs") {
			t.Errorf("%s: error %v", class, err)
		}
	}
}

func writeText(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
