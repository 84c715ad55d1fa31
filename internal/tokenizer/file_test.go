package tokenizer

import (
	"encoding/json"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// changed returns the tokenizer.json of a small tokenizer after a change.
func changed(t testing.TB, change func(f map[string]any)) []byte {
	t.Helper()
	var f map[string]any
	if err := json.Unmarshal(small(t).source, &f); err != nil {
		t.Fatal(err)
	}

	change(f)
	data, err := json.Marshal(f)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestParseRefusesUnsupportedFiles(t *testing.T) {
	object := func(v any) map[string]any { return v.(map[string]any) }
	vocab := func(f map[string]any) map[string]any { return object(object(f["model"])["vocab"]) }
	model := func(key string, v any) func(map[string]any) {
		return func(f map[string]any) { object(f["model"])[key] = v }
	}
	top := func(key string, v any) func(map[string]any) { return func(f map[string]any) { f[key] = v } }
	kind := func(name string) map[string]any { return map[string]any{"type": name} }
	sequence := func(field string, parts ...any) map[string]any {
		return map[string]any{"type": "Sequence", field: parts}
	}
	slot := func(what, id string) any { return map[string]any{what: map[string]any{"id": id, "type_id": 0}} }
	template := func(slots ...any) map[string]any {
		return map[string]any{"type": "TemplateProcessing", "single": slots, "pair": slots}
	}
	bertProcessing := func(id int) map[string]any {
		return map[string]any{"type": "BertProcessing", "sep": []any{"s", id}, "cls": []any{"c", 1}}
	}
	added := func(id int, text string) func(map[string]any) {
		return top("added_tokens", []any{map[string]any{"id": id, "content": text}})
	}

	for _, tt := range []struct {
		want   string
		change func(map[string]any)
	}{
		{`no "model"`, top("model", nil)},
		{`model "WordLevel" is not supported: expected BPE, WordPiece or Unigram`, model("type", "WordLevel")},
		{`option "shiny" is not supported`, model("shiny", true)},
		{`option "shiny" is not supported`, top("shiny", nil)},
		{`option "shiny" is not supported`, top("added_tokens", []any{map[string]any{"id": 1, "content": "x", "shiny": 1}})},
		{`"dropout" 0.1`, model("dropout", 0.1)},
		{`"continuing_subword_prefix" "##"`, model("continuing_subword_prefix", "##")},
		{`"end_of_word_suffix" "</w>"`, model("end_of_word_suffix", "</w>")},
		{`normalizer "Append" is not supported: expected NFC`, top("normalizer", kind("Append"))},
		{`normalizer "Append"`, top("normalizer", sequence("normalizers", kind("NFC"), sequence("normalizers", kind("Append"))))},
		{`normalizer "NFC": option "form" is not supported`, top("normalizer", map[string]any{"type": "NFC", "form": 1})},
		{`normalizer "Sequence": expected a list "normalizers"`, top("normalizer", kind("Sequence"))},
		{`normalizer "Sequence": the list contains null`, top("normalizer", sequence("normalizers", nil))},
		{`normalizer "Replace": option "pattern": expected {"String"`, top("normalizer", kind("Replace"))},
		{
			`normalizer "Replace": option "pattern": expression "(": `,
			top("normalizer", map[string]any{"type": "Replace", "pattern": map[string]any{"Regex": "("}}),
		},
		{`normalizer "Strip": expected the options`, top("normalizer", kind("Strip"))},
		{
			`normalizer "Prepend": option "prepend" is a JSON number, expected a string`,
			top("normalizer", map[string]any{"type": "Prepend", "prepend": 1}),
		},
		{
			`normalizer "Precompiled": option "precompiled_charsmap": illegal base64`,
			top("normalizer", map[string]any{"type": "Precompiled", "precompiled_charsmap": "?"}),
		},
		{
			`normalizer "Precompiled": option "precompiled_charsmap": 3 bytes: truncated`,
			top("normalizer", map[string]any{"type": "Precompiled", "precompiled_charsmap": "AAAA"}),
		},
		{
			`damaged: a trie of 255 bytes in 2 bytes`,
			top("normalizer", map[string]any{"type": "Precompiled", "precompiled_charsmap": "/wAAAAAA"}),
		},
		{`expected an object with a "type"`, top("normalizer", "NFC")},
		{`pre_tokenizer "UnicodeScripts" is not supported`, top("pre_tokenizer", kind("UnicodeScripts"))},
		{`pre_tokenizer "null" is not supported: expected ByteLevel, or a model with "unk_token"`, top("pre_tokenizer", nil)},
		{
			`pre_tokenizer "ByteLevel": option "regex" is not supported`,
			top("pre_tokenizer", map[string]any{"type": "ByteLevel", "regex": "x"}),
		},
		{`pre_tokenizer "Split": option "behavior" "" is not supported`, top("pre_tokenizer", kind("Split"))},
		{`pre_tokenizer "Split": option "pattern"`, top("pre_tokenizer", map[string]any{"type": "Split", "behavior": "Isolated"})},
		{
			`pre_tokenizer "Punctuation": option "behavior" "x"`,
			top("pre_tokenizer", map[string]any{"type": "Punctuation", "behavior": "x"}),
		},
		{`pre_tokenizer "Metaspace": option "replacement" is ""`, top("pre_tokenizer", kind("Metaspace"))},
		{
			`pre_tokenizer "Metaspace": option "prepend_scheme" is "x"`,
			top("pre_tokenizer", map[string]any{"type": "Metaspace", "replacement": "_", "prepend_scheme": "x"}),
		},
		{`post_processor "Other" is not supported`, top("post_processor", kind("Other"))},
		{`post_processor "TemplateProcessing": option "single": text A occurs 0 times`, top("post_processor", kind("TemplateProcessing"))},
		{
			`option "single": special token "[CLS]" is not in "special_tokens"`,
			top("post_processor", template(slot("SpecialToken", "[CLS]"))),
		},
		{`option "single": place 0: expected "Sequence" A or B`, top("post_processor", template(slot("Sequence", "C")))},
		{
			`option "pair": text A occurs 1 times and text B 0 times; expected 1 and 1`,
			top("post_processor", template(slot("Sequence", "A"))),
		},
		{`expected ["token", id]`, top("post_processor", map[string]any{"type": "BertProcessing", "sep": "x"})},
		{`post_processor: special token with id 400; expected 0 to 399`, top("post_processor", bertProcessing(400))},
		{`post_processor "BertProcessing" is not supported: expected only one component that adds tokens, and BertProcessing already does`,
			top("post_processor", sequence("processors", bertProcessing(1), kind(byteLevel), bertProcessing(1)))},
		{`decoder "CTC" is not supported`, top("decoder", kind("CTC"))},
		{`token "!" has id -1, expected 0 to`, func(f map[string]any) { vocab(f)["!"] = -1 }},
		{`has id 1000000000`, func(f map[string]any) { vocab(f)["!"] = 1000000000 }},
		{`share id 1`, func(f map[string]any) { vocab(f)["!"] = 1 }},
		{`model.unk_token: "?!" is not in model.vocab, which lacks`, func(f map[string]any) {
			object(f["model"])["unk_token"] = "?!"
			delete(vocab(f), "!")
		}},
		{`which is not in GPT-2's byte alphabet`, func(f map[string]any) {
			vocab(f)["a b"] = 0
			delete(vocab(f), "!")
		}},
		{
			`field "model.vocab" is a JSON string, expected an integer`,
			func(f map[string]any) { vocab(f)["!"] = "0" },
		},
		{`merge 0 needs token "nosuch"`, model("merges", []any{"nosuch e"})},
		{`merge 0 needs token "!!"`, model("merges", []any{[]any{"!", "!"}})},
		{`expected two tokens`, model("merges", []any{"a b c"})},
		{`expected two tokens`, model("merges", []any{[]any{"a"}})},
		{`added_tokens: "x" with id -3`, added(-3, "x")},
		{`added_tokens: "" with id 3`, added(3, "")},
	} {
		if _, err := Parse(changed(t, tt.change)); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("err = %v; want %q", err, tt.want)
		}
	}
}

func TestParseReadsOlderFiles(t *testing.T) {
	tok := small(t)
	old, err := Parse(changed(t, func(f map[string]any) {
		m := f["model"].(map[string]any)

		// GPT-2's original file has no type, and writes each merge as one string.
		delete(m, "type")
		var merges []any
		for _, pair := range m["merges"].([]any) {
			merges = append(merges, pair.([]any)[0].(string)+" "+pair.([]any)[1].(string))
		}
		m["merges"] = merges
	}))
	if err != nil {
		t.Fatal(err)
	}

	text := strings.Join(hardTexts, " ")
	if got, want := old.Encode(text, nil), tok.Encode(text, nil); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// The files of BERT, RoBERTa and T5 on the hub do not name the type of their model.
func TestParseFindsTheTypeOfOlderFiles(t *testing.T) {
	for _, file := range tinyFiles[:3] {
		old := regexp.MustCompile(`"model":{"type":"\w+",`).ReplaceAllString(file, `"model":{`)
		want, err := Parse([]byte(file))
		if err != nil {
			t.Fatal(err)
		}

		got, err := Parse([]byte(old))
		if err != nil {
			t.Fatalf("%s: %v", old, err)
		}
		if old == file || !slices.Equal(got.Encode("a ab 日", nil), want.Encode("a ab 日", nil)) {
			t.Errorf("%s: the type was not removed, or the ids differ without it", old)
		}
	}
}

func TestOptionsOfTheFile(t *testing.T) {
	pre := func(key string, v bool) func(map[string]any) {
		return func(f map[string]any) { f["pre_tokenizer"].(map[string]any)[key] = v }
	}

	tok, err := Parse(changed(t, pre("add_prefix_space", true)))
	if err != nil {
		t.Fatal(err)
	}
	if got := tok.Decode(tok.Encode("the", nil)); got != " the" {
		t.Errorf("add_prefix_space: %q", got)
	}

	if tok, err = Parse(changed(t, pre("use_regex", false))); err != nil || len(tok.preTokenizers) != 0 {
		t.Errorf("use_regex false: err %v", err)
	}
}

func TestACutFileIsRefused(t *testing.T) {
	data := small(t).source
	dir := t.TempDir()
	path := filepath.Join(dir, FileName)
	for n := 0; n < len(data)-2; n += 97 {
		if _, err := Parse(data[:n]); err == nil || !strings.Contains(err.Error(), "truncated") {
			t.Fatalf("the first %d of %d bytes: err = %v; want one that says truncated", n, len(data), err)
		}
	}

	writeText(t, path, string(data[:500]))
	if _, err := Open(dir, ""); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("err = %v; want one that names %s", err, path)
	}

	writeText(t, path, `{"model": ?}`)
	if _, err := Open(dir, ""); err == nil || !strings.Contains(err.Error(), "byte 11") {
		t.Errorf("err = %v; want one that names byte 11", err)
	}
}

func TestEOSIsFound(t *testing.T) {
	tok := small(t)
	for _, tt := range []struct {
		name  string
		files map[string]string
		want  int32
		err   string
	}{
		{"nowhere", nil, -1, ""},
		{"config", map[string]string{"config.json": `{"eos_token_id": 398}`}, 398, ""},
		{"list", map[string]string{"config.json": `{"eos_token_id": [399, 398]}`}, 399, ""},
		{"null", map[string]string{"config.json": `{"eos_token_id": null}`}, -1, ""},
		{"string", map[string]string{"tokenizer_config.json": `{"eos_token": "<|pad|>"}`, "config.json": `{"eos_token_id": 1}`}, 399, ""},
		{
			"object", map[string]string{
				"special_tokens_map.json": `{"eos_token": {"content": "<|pad|>"}}`, "config.json": `{"eos_token_id": 1}`,
			}, 399, "",
		},
		{
			"outside", map[string]string{"config.json": `{"eos_token_id": 400}`}, 0,
			"config.json: eos_token_id 400: expected an id of the vocabulary, 0 to 399",
		},
		{"no id", map[string]string{"config.json": `{"eos_token_id": "x"}`}, 0, "expected an id or a list"},
		{
			"no token", map[string]string{"tokenizer_config.json": `{"eos_token": "<eos>"}`}, 0,
			`tokenizer_config.json: eos_token "<eos>" is not in tokenizer.json`,
		},
		{"broken", map[string]string{"config.json": `{"eos`}, 0, "truncated"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			writeText(t, filepath.Join(dir, FileName), string(tok.source))
			for name, content := range tt.files {
				writeText(t, filepath.Join(dir, name), content)
			}

			got, err := Open(dir, "")
			switch {
			case tt.err != "" && (err == nil || !strings.Contains(err.Error(), tt.err)):
				t.Errorf("err = %v; want %q", err, tt.err)
			case tt.err == "" && err != nil:
				t.Error(err)
			case tt.err == "":
				if id, ok := got.EOS(); ok != (tt.want >= 0) || (ok && id != tt.want) {
					t.Errorf("EOS %d, %v; want %d", id, ok, tt.want)
				}
			}
		})
	}
}

// Parse reads the content of a tokenizer.json. It ignores truncation and padding, because the
// recipe sets the lengths.
func Parse(data []byte) (*Tokenizer, error) {
	f, err := parseFile(data)
	if err != nil {
		return nil, err
	}
	t, err := f.build()
	if err != nil {
		return nil, err
	}
	t.source = data
	return t, nil
}
