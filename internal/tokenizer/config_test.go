package tokenizer

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// openChanged opens a copy of a fixture's tokenizer.json with old replaced by new, together
// with the given files.
func openChanged(t *testing.T, fixture, old, new string, files map[string]string) (*Tokenizer, error) {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", fixture, FileName))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(data), old) {
		t.Fatalf("%s has no %s", fixture, old)
	}

	dir := t.TempDir()
	writeText(t, filepath.Join(dir, FileName), strings.Replace(string(data), old, new, 1))
	for name, content := range files {
		writeText(t, filepath.Join(dir, name), content)
	}
	return Open(dir, "")
}

func TestTheConfigurationOverridesTokenizerJSON(t *testing.T) {
	for _, tt := range []struct {
		name, fixture, old, new string
		files                   map[string]string
		text, tokens            string // tokens includes the special tokens
	}{
		{
			"Llama adds bos_token", "qwen2", "", "",
			map[string]string{
				"tokenizer_config.json": `{"tokenizer_class":"LlamaTokenizerFast","bos_token":"<|im_start|>","eos_token":"<|im_end|>"}`,
			},
			"a", "<|im_start|> a",
		},
		{
			"Llama adds eos_token", "qwen2", "", "",
			map[string]string{
				"tokenizer_config.json": `{"tokenizer_class":"LlamaTokenizer","add_bos_token":false,"add_eos_token":true,` +
					`"bos_token":"<|im_start|>","eos_token":"<|im_end|>"}`,
			},
			"a", "a <|im_end|>",
		},
		{
			"transformers 5 has saved no bos_token", "qwen2", "", "",
			map[string]string{"tokenizer_config.json": `{"tokenizer_class":"LlamaTokenizer","backend":"tokenizers","bos_token":"b"}`},
			"a", "a",
		},
		{
			"transformers 5 has saved an eos_token", "bert-uncased", "", "",
			map[string]string{"tokenizer_config.json": `{"tokenizer_class":"GemmaTokenizer","backend":"tokenizers"}`},
			"a", "[CLS] a [SEP]",
		},
		{
			"no prefix space in either file", "small-llama2-nonlegacy", `"first"`, `"never"`,
			map[string]string{"tokenizer_config.json": `{"tokenizer_class":"LlamaTokenizer","add_prefix_space":false}`},
			"a", "<s> a",
		},
		{
			"TokenizersBackend keeps the prefix space", "qwen2", `"pre_tokenizer": {`,
			`"pre_tokenizer": {"type":"ByteLevel","add_prefix_space":true}, "padding": {`,
			map[string]string{"tokenizer_config.json": `{"tokenizer_class":"TokenizersBackend"}`},
			"a", "Ġa",
		},
		{
			"MPNet keeps capitals", "bert-uncased", "", "",
			map[string]string{"tokenizer_config.json": `{"tokenizer_class":"MPNetTokenizer","do_lower_case":false}`},
			"the The", "[CLS] the [UNK] [SEP]",
		},
		{
			"other classes ignore add_eos_token", "qwen2", "", "",
			map[string]string{
				"tokenizer_config.json": `{"tokenizer_class":"PreTrainedTokenizerFast","add_eos_token":true,"eos_token":"<|im_end|>"}`,
			},
			"a", "a",
		},
		{
			"BERT keeps capitals", "bert-uncased", "", "",
			map[string]string{"tokenizer_config.json": `{"tokenizer_class":"BertTokenizer","do_lower_case":false}`},
			"the The", "[CLS] the [UNK] [SEP]",
		},
		{
			"BERT converts to lower case by default", "bert-uncased", `"lowercase": true`, `"lowercase": false`,
			map[string]string{"tokenizer_config.json": `{"tokenizer_class":"BertTokenizerFast"}`},
			"the The", "[CLS] the the [SEP]",
		},
		{
			"a prefix space", "qwen2", `"pre_tokenizer": {`,
			`"pre_tokenizer": {"type":"ByteLevel","add_prefix_space":false}, "padding": {`,
			map[string]string{"tokenizer_config.json": `{"add_prefix_space":true}`},
			"a", "Ġa",
		},
		{
			"no prefix space by default", "qwen2", `"pre_tokenizer": {`,
			`"pre_tokenizer": {"type":"ByteLevel","add_prefix_space":true}, "padding": {`, map[string]string{"tokenizer_config.json": `{}`},
			"a", "a",
		},
		{
			"prefix space of tokenizer.json without a configuration", "qwen2", `"pre_tokenizer": {`,
			`"pre_tokenizer": {"type":"ByteLevel","add_prefix_space":true}, "padding": {`, nil,
			"a", "Ġa",
		},
		{
			"another added token", "qwen2", "", "",
			map[string]string{"tokenizer_config.json": `{"added_tokens_decoder":{"2005":{"content":"<x>","special":true}}}`},
			"a<x>", "a <x>",
		},
		{
			"an added token with other options", "qwen2", "", "",
			map[string]string{"tokenizer_config.json": `{"added_tokens_decoder":{"2003":{"content":"<think>","rstrip":true}}}`},
			"<think> a", "<think> a",
		},
		{
			"a word of the vocabulary is a special token", "qwen2", "", "",
			map[string]string{"tokenizer_config.json": `{"additional_special_tokens":["he"]}`},
			"the", "t he",
		},
	} {
		tok, err := openChanged(t, tt.fixture, tt.old, tt.new, tt.files)
		if err != nil {
			t.Errorf("%s: %v", tt.name, err)
			continue
		}

		var names []string
		for _, id := range tok.AddSpecialTokens(tok.Encode(tt.text, nil), nil) {
			names = append(names, tok.Token(id))
		}
		if got := strings.Join(names, " "); got != tt.tokens {
			t.Errorf("%s: %q gives %s, want %s", tt.name, tt.text, got, tt.tokens)
		}
	}
}

func TestInvalidConfigurationsAreRefused(t *testing.T) {
	for _, tt := range []struct{ fixture, name, content, want string }{
		{
			"qwen2", "tokenizer_config.json", `{"tokenizer_class":"LlamaTokenizer"}`,
			"tokenizer_config.json: add_bos_token is true, but no file has a bos_token",
		},
		{"qwen2", "tokenizer_config.json", `{"added_tokens_decoder":{"x":{"content":"y"}}}`, `added_tokens_decoder: "x" is not an id`},
		{
			"qwen2", "tokenizer_config.json", `{"added_tokens_decoder":{"7":{"content":"<think>"}}}`,
			`"<think>" has id 7 here, but in tokenizer.json id 2003`,
		},
		{"qwen2", "tokenizer_config.json", `{"added_tokens_decoder":{"2003":{"content":"<y>"}}}`, `share id 2003`},
		{"qwen2", "tokenizer_config.json", `{"pad_token":"<pad>"}`, `pad_token "<pad>" is not in tokenizer.json`},
		{"qwen2", "tokenizer_config.json", `{"chat_template":7}`, `tokenizer_config.json: chat_template: expected a string`},
		{"qwen2", "tokenizer_config.json", `[]`, "tokenizer_config.json: a JSON array, expected an object"},
		{
			"qwen2", "tokenizer_config.json", `{"eos_token":5}`,
			`tokenizer_config.json: eos_token 5: expected a string, null or {"content": …}`,
		},
		{
			"qwen2", "special_tokens_map.json", `{"pad_token":{"id":5}}`,
			`special_tokens_map.json: pad_token {"id":5}: expected a string, null or {"content": …}`,
		},
		{
			"qwen2", "special_tokens_map.json", `{"cls_token":{"content":"<cls>"}}`,
			`special_tokens_map.json: cls_token "<cls>" is not in tokenizer.json`,
		},
		{"qwen2", "config.json", `{"bos_token_id":9999}`, "config.json: bos_token_id 9999: expected an id of the vocabulary, 0 to 2004"},
	} {
		_, err := openChanged(t, tt.fixture, "", "", map[string]string{tt.name: tt.content})
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: err = %v; want %q", tt.content, err, tt.want)
		}
	}
}

func TestADirectoryWithoutATokenizer(t *testing.T) {
	empty := t.TempDir()
	none := filepath.Join(t.TempDir(), "none")
	for dir, want := range map[string]string{
		empty: "open tokenizer: " + empty + " has no tokenizer.json, tokenizer.model or spiece.model" +
			"; copy the tokenizer's files from the original model, or write them with tokenizer.save_pretrained",
		none: "open tokenizer: stat " + none + ": no such file or directory",
	} {
		if _, err := Open(dir, ""); err == nil || err.Error() != want {
			t.Errorf("err = %v; want %s", err, want)
		}
	}
}

func TestSpecialTokensByRole(t *testing.T) {
	tok, err := Open("testdata/bert-cased", "")
	if err != nil {
		t.Fatal(err)
	}

	for role, want := range map[string]string{
		"cls_token": "[CLS]", "sep_token": "[SEP]", "mask_token": "[MASK]", "pad_token": "[PAD]", "unk_token": "[UNK]", "bos_token": "",
		"eos_token": "",
	} {
		id, ok := tok.role(role)
		wrongToken := ok && (tok.Token(id) != want || !tok.IsSpecial(id))
		if ok != (want != "") || wrongToken || tok.SpecialText(role) != want {
			t.Errorf("%s is %d, %v, %q; want %q", role, id, ok, tok.SpecialText(role), want)
		}
	}

	if tok.Token(-1) != "" || tok.Token(1<<20) != "" || tok.IsSpecial(-1) {
		t.Error("an invalid id has a token")
	}
}

func TestTheChatTemplateIsFound(t *testing.T) {
	for want, files := range map[string]map[string]string{
		"":     {"tokenizer_config.json": `{}`},
		"text": {"tokenizer_config.json": `{"chat_template":"text"}`},
		"default": {
			"tokenizer_config.json": `{"chat_template":[{"name":"tool_use","template":"x"},{"name":"default","template":"default"}]}`,
		},
		"file": {"tokenizer_config.json": `{"chat_template":"text"}`, "chat_template.jinja": "file"},
	} {
		tok, err := openChanged(t, "qwen2", "", "", files)
		if err != nil || tok.ChatTemplate() != want {
			t.Errorf("%v, err %v; want %q", files, err, want)
		}
	}
}

func TestEncodeAfterContinuesAText(t *testing.T) {
	eachFixture(t, func(t *testing.T, tok *Tokenizer, _ []golden) {
		whole := tok.Encode("the story the end", nil)
		parts := tok.EncodeAfter(" the end", tok.Encode("the story", nil))
		if !slices.Equal(whole, parts) {
			t.Errorf("in parts %v, want %v", parts, whole)
		}

		if _, words := tok.model.(*wordPiece); words {
			// WordPiece cannot continue a word, and would give "go ing".
			return
		}
		if got := tok.Decode(append(tok.Encode("go", nil), tok.EncodeAfter("ing", nil)...)); got != "going" {
			t.Errorf("%q, want going", got)
		}
	})
}

func TestAProcessorsChatTemplateComesLast(t *testing.T) {
	for config, want := range map[string]string{`{}`: "P", `{"chat_template":null}`: "P", `{"chat_template":"T"}`: "T"} {
		files := map[string]string{"tokenizer_config.json": config, "chat_template.json": `{"chat_template":"P"}`}
		if tok, err := openChanged(t, "qwen2", "", "", files); err != nil || tok.ChatTemplate() != want {
			t.Errorf("%s: want the template %s (%v)", config, want, err)
		}
	}
}
