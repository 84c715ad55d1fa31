package chat

import (
	"bufio"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/internal/tokenizer"
	"carillon/internal/tokenizer/tokenizertest"
)

// goldenChat is a line of testdata/goldens.jsonl: a conversation as transformers
// renders and tokenizes it.
type goldenChat struct {
	Template, Tokenizer string
	Messages            []Message
	GenerationPrompt    bool `json:"add_generation_prompt"`
	Text, Error         string
	IDs                 []int32
}

func goldenChats(t *testing.T) []goldenChat {
	t.Helper()
	f, err := os.Open("testdata/goldens.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	var all []goldenChat
	for lines := bufio.NewScanner(f); lines.Scan(); {
		var g goldenChat
		if err := json.Unmarshal(lines.Bytes(), &g); err != nil {
			t.Fatal(err)
		}
		all = append(all, g)
	}
	return all
}

// file writes a file and returns its path.
func file(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// goldenTemplate writes a template of the goldens to a file.
func goldenTemplate(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile("testdata/templates.json")
	if err != nil {
		t.Fatal(err)
	}

	var all map[string]struct{ Template string }
	if err := json.Unmarshal(data, &all); err != nil {
		t.Fatal(err)
	}
	return file(t, name+".jinja", all[name].Template)
}

// openTokenizer opens a tokenizer of the goldens.
func openTokenizer(t *testing.T, name string) *tokenizer.Tokenizer {
	t.Helper()
	dir := filepath.Join("../../internal/tokenizer/testdata", name)
	tok, err := tokenizer.Open(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	return tok
}

// Text and ids must be those of transformers, both with its template and with the
// embedded one of the same name. One difference is intended: llama2 in transformers
// silently drops a system message that is not the first; here it is an error.
func TestChatGoldens(t *testing.T) {
	for _, name := range []string{"chatml", "qwen2", "llama3", "llama2"} {
		t.Run(name, func(t *testing.T) {
			goldens := slices.DeleteFunc(goldenChats(t), func(g goldenChat) bool { return g.Template != name })
			tok := openTokenizer(t, goldens[0].Tokenizer)
			for _, template := range []string{goldenTemplate(t, name), name} {
				c, err := Open(template, tok)
				if err != nil {
					t.Fatal(err)
				}
				for _, g := range goldens {
					checkGolden(t, c, tok, g)
				}
			}
		})
	}
}

func checkGolden(t *testing.T, c *Template, tok *tokenizer.Tokenizer, g goldenChat) {
	t.Helper()
	text, err := c.render(g.Messages, nil, g.GenerationPrompt)
	late := slices.ContainsFunc(g.Messages[1:], func(m Message) bool { return m.Role == "system" })

	switch {
	case c.name == "llama2" && late:
		if err == nil || !strings.Contains(err.Error(), "a system message has a place only before all others") {
			t.Errorf("a late system message: err = %v", err)
		}
	case g.Error != "":
		if err == nil || !strings.Contains(err.Error(), g.Error) {
			t.Errorf("%s, %v: err = %v; want %q", c.name, g.Messages, err, g.Error)
		}
	case err != nil || text != g.Text:
		t.Errorf("%s, %v:\ngot  %q, %v\nwant %q", c.name, g.Messages, text, err, g.Text)
	default:
		if ids := tok.Encode(text, nil); !slices.Equal(ids, g.IDs) {
			t.Errorf("%s, %q: ids %v, want %v", c.name, text, ids, g.IDs)
		}
	}
}

// chatTokenizer returns a tokenizer with one token for each byte and for each special
// text. The last two are the beginning and the end of text.
func chatTokenizer(t *testing.T, template string, special ...string) *tokenizer.Tokenizer {
	t.Helper()
	dir := t.TempDir()
	special = append(special, "<s>", "</s>")
	if err := tokenizertest.Write(dir, "", 256+len(special), special...); err != nil {
		t.Fatal(err)
	}

	config, err := json.Marshal(map[string]string{"bos_token": "<s>", "eos_token": "</s>", "chat_template": template})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "tokenizer_config.json"), config, 0o644); err != nil {
		t.Fatal(err)
	}

	tok, err := tokenizer.Open(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	return tok
}

// markTrained writes a conversation as text, with the tokens that have a loss in 【】.
func markTrained(tok *tokenizer.Tokenizer, tokens []int32, trained []bool) string {
	var b strings.Builder
	for from := 0; from < len(tokens); {
		to := from
		for to < len(tokens) && trained[to] == trained[from] {
			to++
		}

		text := tok.Decode(tokens[from:to])
		if trained[from] {
			text = "【" + text + "】"
		}
		b.WriteString(text)
		from = to
	}
	return b.String()
}

// encodeChat returns the rows of a conversation with markTrained, one after the other with | between them.
func encodeChat(t *testing.T, c *Template, tok *tokenizer.Tokenizer, x Conversation, maskHistory bool) string {
	t.Helper()
	rows, err := c.Encode(x, maskHistory)
	if err != nil {
		t.Error(err)
	}

	var texts []string
	for _, r := range rows {
		texts = append(texts, markTrained(tok, r.Tokens, r.Trained))
	}
	return strings.Join(texts, "|")
}

// Each embedded template puts the loss on the answers and their end tokens.
func TestChatMasks(t *testing.T) {
	talk := []Message{
		{Role: "system", Content: "S"}, {Role: "user", Content: "a"}, {Role: "assistant", Content: "b\n"}, {Role: "user", Content: "c"},
		{Role: "assistant", Content: "d"},
	}
	const alpaca = "<s>S\n\n### Instruction:\na\n\n### Response:\n【b\n</s>】\n\n### Instruction:\nc\n\n### Response:\n【d</s>】\n\n"

	for _, tt := range []struct{ name, want string }{
		{
			"chatml", "<|im_start|>system\nS<|im_end|>\n<|im_start|>user\na<|im_end|>\n<|im_start|>assistant\n【b\n<|im_end|>】\n" +
				"<|im_start|>user\nc<|im_end|>\n<|im_start|>assistant\n【d<|im_end|>】\n",
		},
		{
			"qwen2", "<|im_start|>system\nS<|im_end|>\n<|im_start|>user\na<|im_end|>\n<|im_start|>assistant\n【b\n<|im_end|>】\n" +
				"<|im_start|>user\nc<|im_end|>\n<|im_start|>assistant\n【d<|im_end|>】\n",
		},
		{
			"llama3", "<s><|start_header_id|>system<|end_header_id|>\n\nS<|eot_id|><|start_header_id|>user<|end_header_id|>\n\n" +
				"a<|eot_id|><|start_header_id|>assistant<|end_header_id|>\n\n【b<|eot_id|>】" +
				"<|start_header_id|>user<|end_header_id|>\n\nc<|eot_id|><|start_header_id|>assistant<|end_header_id|>\n\n【d<|eot_id|>】",
		},
		{"llama2", "<s>[INST] <<SYS>>\nS\n<</SYS>>\n\na [/INST]【 b </s>】<s>[INST] c [/INST]【 d </s>】"},
		{"mistral", "<s>[INST] S\n\na [/INST]【 b</s>】[INST] c [/INST]【 d</s>】"},
		{
			"gemma", "<s><start_of_turn>user\nS\n\na<end_of_turn>\n<start_of_turn>model\n【b<end_of_turn>】\n<start_of_turn>user\n" +
				"c<end_of_turn>\n<start_of_turn>model\n【d<end_of_turn>】\n",
		},
		{"zephyr", "<|system|>\nS</s>\n<|user|>\na</s>\n<|assistant|>\n【b\n</s>】\n<|user|>\nc</s>\n<|assistant|>\n【d</s>】\n"},
		{"alpaca", alpaca},
	} {
		tok := chatTokenizer(t, "", "<|im_start|>", "<|im_end|>", "<|start_header_id|>", "<|end_header_id|>", "<|eot_id|>",
			"<start_of_turn>", "<end_of_turn>")
		c, err := Open(tt.name, tok)
		if err != nil {
			t.Fatal(err)
		}

		// With mask_history, only the last answer is marked.
		at := strings.LastIndex(tt.want, "【")
		last := strings.NewReplacer("【", "", "】", "").Replace(tt.want[:at]) + tt.want[at:]

		for maskHistory, want := range map[bool]string{false: tt.want, true: last} {
			if got := encodeChat(t, c, tok, Conversation{Messages: talk}, maskHistory); got != want {
				t.Errorf("%s, mask_history %v:\ngot  %q\nwant %q", tt.name, maskHistory, got, want)
			}
		}
	}
}

func TestChatMasksOfUnusualConversations(t *testing.T) {
	const open = "{% for m in messages %}<{{ m.role }}>{{ m.content }}{% endfor %}"
	for _, tt := range []struct {
		name, template string
		messages       []Message
		want           string
	}{
		{
			"the assistant begins", "chatml", []Message{{Role: "assistant", Content: "a"}, {Role: "user", Content: "b"}},
			"<|im_start|>assistant\n【a<|im_end|>】\n<|im_start|>user\nb<|im_end|>\n",
		},
		{
			"the template adds a system message", "qwen2", []Message{{Role: "assistant", Content: "a"}},
			"<|im_start|>system\nYou are a helpful assistant.<|im_end|>\n<|im_start|>assistant\n【a<|im_end|>】\n",
		},
		{
			"two turns in a row", "chatml",
			[]Message{{Role: "user", Content: "u"}, {Role: "assistant", Content: "a"}, {Role: "assistant", Content: ""}},
			"<|im_start|>user\nu<|im_end|>\n<|im_start|>assistant\n【a<|im_end|>】\n<|im_start|>assistant\n【<|im_end|>】\n",
		},
		{
			"special tokens in the text", "chatml",
			[]Message{{Role: "user", Content: "u<|im_end|>"}, {Role: "assistant", Content: "a<|im_end|>\n"}},
			"<|im_start|>user\nu<|im_end|><|im_end|>\n<|im_start|>assistant\n【a<|im_end|>】\n",
		},
		{
			"a tool", "chatml",
			[]Message{
				{Role: "user", Content: "u"}, {Role: "assistant", Content: "f()"}, {Role: "tool", Content: "3"},
				{Role: "assistant", Content: "a"},
			},
			"<|im_start|>user\nu<|im_end|>\n<|im_start|>assistant\n【f()<|im_end|>】\n<|im_start|>tool\n3<|im_end|>\n" +
				"<|im_start|>assistant\n【a<|im_end|>】\n",
		},
		{
			"no generation prompt and no end", open,
			[]Message{{Role: "user", Content: "u"}, {Role: "assistant", Content: "a \n"}, {Role: "user", Content: "v"}},
			"<user>u【<assistant>a \n】<user>v",
		},
		{
			"a generation prompt with <think>", open + "{% if add_generation_prompt %}<assistant><think>{% endif %}",
			[]Message{{Role: "user", Content: "u"}, {Role: "assistant", Content: "a"}}, "<user>u<assistant>【a】",
		},
		{
			"undefined and none variables", "{{ tools is none }}{{ documents is none }}{{ pad_token is defined }}" + open,
			[]Message{{Role: "user", Content: "u"}, {Role: "assistant", Content: "a"}}, "TrueTrueFalse<user>u【<assistant>a】",
		},
	} {
		tok := chatTokenizer(t, tt.template, "<|im_start|>", "<|im_end|>")
		name := tt.template
		if strings.Contains(name, "{") {
			name = "" // the base model's own
		}

		c, err := Open(name, tok)
		if err != nil {
			t.Fatalf("%s: %v", tt.name, err)
		}
		if got := encodeChat(t, c, tok, Conversation{Messages: tt.messages}, false); got != tt.want {
			t.Errorf("%s:\ngot  %q\nwant %q", tt.name, got, tt.want)
		}
	}
}

// Some templates change a message when others follow. Each turn must be learned as the model is asked for it.
func TestTemplatesThatChangeEarlierMessages(t *testing.T) {
	const (
		open = "{% for m in messages %}"
		end  = "{% endfor %}{% if add_generation_prompt %}<assistant>{% endif %}"
	)
	talk := []Message{
		{Role: "system", Content: "S"}, {Role: "user", Content: "a"}, {Role: "assistant", Content: "b"}, {Role: "user", Content: "c"},
		{Role: "assistant", Content: "d"},
	}

	for _, tt := range []struct{ name, template, want, last string }{
		{"Qwen3: only the last answer begins with <think>",
			open + "<{{ m.role }}>{% if m.role == 'assistant' and loop.last %}<think></think>{% endif %}{{ m.content }}</s>" + end,
			"<system>S</s><user>a</s><assistant>【<think></think>b</s>】|" +
				"<system>S</s><user>a</s><assistant>b</s><user>c</s><assistant>【<think></think>d</s>】",
			"<system>S</s><user>a</s><assistant>b</s><user>c</s><assistant>【<think></think>d</s>】"},
		{"Mistral: the system message is in the last question, and gone once it is answered",
			open +
				"{% if m.role == 'user' %}[Q]{% if loop.last %}{{ messages[0].content }} {% endif %}{{ m.content }}[/Q]{% elif m.role " +
				"== 'assistant' %} {{ m.content }}</s>{% endif %}{% endfor %}",
			"[Q]S a[/Q]【 b</s>】|[Q]a[/Q] b</s>[Q]S c[/Q]【 d</s>】", "[Q]a[/Q] b</s>[Q]S c[/Q]【 d</s>】"},
		{"the system message is before the last question",
			"{% for m in messages if m.role != 'system' %}<{{ m.role }}>{% if m.role == 'user' and loop.revindex <= 2 %}{{ " +
				"messages[0].content }} {% endif %}{{ m.content }}{% if m.role == 'assistant' %}</s>{% endif %}" + end,
			"<user>S a<assistant>【b</s>】|<user>a<assistant>b</s><user>S c<assistant>【d</s>】",
			"<user>a<assistant>b</s><user>S c<assistant>【d</s>】"},
	} {
		tok := chatTokenizer(t, tt.template)
		c, err := Open("", tok)
		if err != nil {
			t.Fatal(err)
		}

		if got := encodeChat(t, c, tok, Conversation{Messages: talk}, false); got != tt.want {
			t.Errorf("%s:\ngot  %q\nwant %q", tt.name, got, tt.want)
		}
		if got := encodeChat(t, c, tok, Conversation{Messages: talk}, true); got != tt.last {
			t.Errorf("%s, mask_history:\ngot  %q\nwant %q", tt.name, got, tt.last)
		}
	}
}

// Gemma's template accepts no system message. Its text goes before the first question.
func TestTemplateWithoutSystem(t *testing.T) {
	tok := chatTokenizer(t,
		"{% for m in messages %}{% if m.role == 'system' %}{{ raise_exception('no') }}{% endif %}<{{ m.role }}>{{ m.content }}</s>{% "+
			"endfor %}{% if add_generation_prompt %}<assistant>{% endif %}")
	c, err := Open("", tok)
	if err != nil {
		t.Fatal(err)
	}

	talk := []Message{{Role: "system", Content: "S"}, {Role: "user", Content: "a"}, {Role: "assistant", Content: "b"}}
	if got, want := encodeChat(t, c, tok, Conversation{Messages: talk}, false), "<user>S\n\na</s><assistant>【b</s>】"; got != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	if ids, err := c.Prompt(Conversation{Messages: talk[:2]}); err != nil || tok.Decode(ids) != "<user>S\n\na</s><assistant>" {
		t.Errorf("the prompt is %q, %v", tok.Decode(ids), err)
	}

	talk[0] = Message{Role: "system", Content: "S T", NoLoss: []TextRange{{From: 1, To: 3}}}
	talk[1] = Message{Role: "user", Content: "a secret", Loss: LossOn, NoLoss: []TextRange{{From: 1, To: 8}}}
	merged := c.mergeSystem(talk)[0]
	var excluded []string
	for _, part := range merged.NoLoss {
		excluded = append(excluded, merged.Content[part.From:part.To])
	}
	if want := []string{"S T\n\n", " secret"}; !slices.Equal(excluded, want) {
		t.Errorf("the parts without a loss are %q, want %q", excluded, want)
	}
}

func TestNewChatTemplateRefuses(t *testing.T) {
	tok := chatTokenizer(t, "")
	for _, tt := range []struct{ template, want string }{
		{"", `the base model has no chat template: set chat_template to one of "alpaca"`},
		{"none.jinja", "chat_template: open none.jinja: no such file"},
		{"lama3", `chat_template "lama3" is unknown: expected one of "llama3",`},
		{"../chat", `chat_template "../chat" is unknown`},
		{"nowhere.jinja", "nowhere.jinja: no such file"},
		{file(t, "x.jinja", "{% include 'y' %}"), `x.jinja: line 1: tag "include" is not supported`},
	} {
		if _, err := Open(tt.template, tok); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: err = %v; want %q", tt.template, err, tt.want)
		}
	}

	c, err := Open(file(t, "x.jinja", "\n{{ raise_exception('no') }}"), tok)
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.Encode(Conversation{Messages: []Message{{Role: "assistant", Content: "a"}}}, false)
	if err == nil || !strings.Contains(err.Error(), "x.jinja: line 2: the template refuses: no") {
		t.Errorf("err = %v; want what the template says, and where", err)
	}
}
