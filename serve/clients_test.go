package serve

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon"
	"carillon/backend/backendtest"
	"carillon/export/infertest"
	"carillon/predict"
)

const question = `"messages": [{"role": "user", "content": "q"}]`

// newChatModel returns a base model with a chat template. call is the part of the template that writes a tool call c.
func newChatModel(t *testing.T, name, call string) carillon.NamedModel {
	base := newBase(t)
	template := `{% for t in tools or [] %}{{ t.function.name }}{% endfor %}{% for m in messages %}{{ m.name }}{{ m.content }}` +
		`{% for c in m.tool_calls or [] %}` + call + `{% endfor %}{% endfor %}`
	must(0, os.WriteFile(filepath.Join(base.Path, "chat_template.jinja"), []byte(template), 0o644))
	return carillon.NamedModel{Name: name, Path: base.Path}
}

func TestAChatRunsUntilALimit(t *testing.T) {
	t.Parallel()
	for limit, want := range map[int]float64{0: 256, 100: 101} {
		s := startWith(t, Config{Models: []carillon.NamedModel{newBase(t)}, MaxNewTokens: limit})
		for _, params := range []string{question, question + `, "max_tokens": 1e6`, question + `, "max_tokens": -1`} {
			if r := s.ok("POST /v1/chat/completions", `{"model": "tiny", %s}`, params); r.at("usage.total_tokens") != want {
				t.Errorf("%s, want %v tokens", r.text, want)
			}
		}

		r := s.do("POST /v1/completions", `{"model": "tiny", "prompt": "`+strings.Repeat("a", 256)+`"}`)
		if r.at("error.code") != "context_length_exceeded" {
			t.Error(r.text)
		}
	}
}

func TestHarmlessFieldsChangeNothing(t *testing.T) {
	t.Parallel()
	s := start(t, newChatModel(t, "chat", ""))
	ask := func(params string) string {
		return s.ok("POST /v1/chat/completions", `{"model": "chat", "max_tokens": 5.0, %s}`, params).string("choices.0.message.content")
	}

	want := ask(`"messages": [{"role": "user", "content": "annq\nr"}]`)
	got := ask(`"messages": [{"role": "user", "name": "ann", "content": [{"type": "text", "text": "q"}, "r"]},
		{"role": "assistant", "content": null, "parsed": null, "refusal": null, "annotations": []}],
		"tool_choice": "auto", "parallel_tool_calls": false, "metadata": {"a": "b"}, "store": true, "top_p": 0.9, "min_p": 0.0,
		"stream_options": {"include_obfuscation": false, "new": null}, "keep_alive": "5m", "unknown": null`)
	if got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestToolsNeedATemplateWithJSONCalls(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t), newChatModel(t, "json", "<c>{{ c.function | tojson }}</c>"),
		newChatModel(t, "xml", "<{{ c.function.name }}>"))

	const body = `{"model": %q, "max_tokens": 1, "tools": [{"type": "function", "function": {"name": "ring"}}], "messages": [
		{"role": "assistant", "tool_calls": [{"id": "1", "type": "function", "function": {"name": "ring", "arguments": "{\"n\":1}"}}]},
		{"role": "tool", "tool_call_id": "1", "content": "ok"}]}`
	const prompt = `ring<c>{"name": "ring", "arguments": {"n": 1}}</c>ok`
	want := s.ok("POST /v1/completions", `{"model": "json", "max_tokens": 1, "prompt": %q}`, prompt).at("usage.prompt_tokens")
	if r := s.ok("POST /v1/chat/completions", body, "json"); r.at("usage.prompt_tokens") != want {
		t.Errorf("%s, want the tokens of %s", r.text, prompt)
	}

	s.refuses(s.do("POST /v1/chat/completions", fmt.Sprintf(body, "xml")), 400, "does not write tool calls as JSON")
	s.refuses(s.do("POST /v1/chat/completions", fmt.Sprintf(body, "tiny")), 400, "cannot call tools")

	form := chatFormatter{}
	reply := &predict.Reply{}
	reply.Calls = append(reply.Calls, struct{ Name, Arguments string }{"ring", "{}"})
	choice := fmt.Sprint(completionFormat{choice: form.choice}.choiceAt(0, "", reply))
	if !strings.Contains(choice, "finish_reason:tool_calls") ||
		!strings.Contains(choice, "function:map[arguments:{} name:ring]") {
		t.Error(choice)
	}
}

// Prompts are read in one pass and answers step by step, but a token has the same log-probability in both.
func TestAnEchoHasTheLogprobsOfAnAnswer(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))

	r := s.ok("POST /v1/completions", `{"model": "tiny", "prompt": ["ab", "xy"], "n": 2, "max_tokens": 1, "logprobs": 20, "echo": true}`)
	if len(r.at("choices").([]any)) != 4 || r.at("usage.prompt_tokens") != 4.0 || r.at("choices.2.logprobs.tokens.1") != "y" ||
		r.at("choices.0.logprobs.token_logprobs.0") != nil {
		t.Fatal(r.text)
	}

	compared := 0
	for token, want := range r.at("choices.0.logprobs.top_logprobs.2").(object) {
		if len(token) == 1 && token > " " && token < "~" {
			compared++
			echo := s.ok("POST /v1/completions", `{"model": "tiny", "prompt": %q, "max_tokens": 0, "logprobs": 0, "echo": true}`,
				"ab"+token)
			if got := echo.at("choices.0.logprobs.token_logprobs.2").(float64); math.Abs(got-want.(float64)) > 1e-5 {
				t.Errorf("%q has %v in a prompt, and %v in an answer", token, got, want)
			}
		}
	}
	if compared == 0 {
		t.Errorf("no letter among %s", r.text)
	}
}

func TestAResponseIsThatOfAChat(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))
	want := s.answer("tiny")

	const body = `{"model": "tiny", "max_output_tokens": 5, "stream": %v, "input": %s}`
	if r := s.ok("POST /v1/responses", body, false, `"q 1"`); r.at("output.0.content.0.text") != want || r.at("status") != "incomplete" {
		t.Errorf("%s, want %q", r.text, want)
	}

	events := s.ok("POST /v1/responses", body, true, `[{"role": "user", "content": [{"type": "input_text", "text": "q 1"}]}]`).text
	_, last, _ := strings.Cut(events, "event: response.incomplete\ndata: ")
	if (response{text: last}).at("response.output.0.content.0.text") != want {
		t.Errorf("%s, want %q", events, want)
	}
}

func TestEchoCountsCharactersAndMayFillTheContext(t *testing.T) {
	t.Parallel()
	s := start(t, newBase(t))

	const request = `{"model": "tiny", "prompt": %q, "echo": true, "logprobs": 0, "max_tokens": 0}`
	if got := s.ok("POST /v1/completions", request, "é😀 x").string("choices.0.logprobs.text_offset"); got != "[0 0 1 1 1 1 2 3]" {
		t.Errorf("the offsets are %s", got)
	}

	s.ok("POST /v1/completions", request, strings.Repeat("z", 256))
	s.refuses(s.do("POST /v1/completions", fmt.Sprintf(request, strings.Repeat("z", 257))), 400, "context length of 256")
}

func TestARequestOverridesTheTrainedKwargs(t *testing.T) {
	t.Parallel()
	base := newBase(t)
	run := trainRun(t, base, chats, "max_steps=1", "chat_template_kwargs={a: x, b: y}",
		"chat_template={{ a }}{{ b }}{% for m in messages %}{{ m.content }}{{ eos_token }}{% endfor %}")
	s := start(t, base, carillon.NamedModel{Name: "chat", Path: run.Dir})

	ask := func(model, kwargs string) response {
		return s.do("POST /v1/chat/completions",
			fmt.Sprintf(`{"model": %q, "max_tokens": 1, "chat_template_kwargs": %s, %s}`, model, kwargs, question))
	}

	usual, _ := ask("chat", `{}`).at("usage.prompt_tokens").(float64)
	if r := ask("chat", `{"a": ""}`); r.at("usage.prompt_tokens") != usual-1 {
		t.Errorf("%s, want %v tokens", r.text, usual-1)
	}

	s.refuses(ask("chat", `{"c": 1}`), 400, "never reads it")
	s.refuses(ask("chat", `{"messages": []}`), 400, "comes from the conversation")
	s.refuses(ask("tiny", `{"a": 1}`), 400, "has no chat template")
}

func TestReasoningHasItsOwnField(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	must(0, infertest.Scripted(backendtest.Go(t), dir, "q<think>r</think>a", "<think>", "</think>"))
	must(0, os.WriteFile(filepath.Join(dir, "chat_template.jinja"), []byte("{{ messages[-1].content.split('</think>')[-1] }}"), 0o644))
	s := start(t, carillon.NamedModel{Name: "thinker", Path: dir})

	r := s.ok("POST /v1/chat/completions", `{"model": "thinker", %s}`, question)
	if r.at("choices.0.message.reasoning_content") != "r" || r.at("choices.0.message.content") != "a" {
		t.Error(r.text)
	}

	r = s.ok("POST /v1/chat/completions", `{"model": "thinker", "stream": true, %s}`, question)
	if _, rest, _ := strings.Cut(r.text, `"reasoning_content":"r"`); !strings.Contains(rest, `"content":"a"`) {
		t.Error(r.text)
	}

	r = s.ok("POST /v1/responses", `{"model": "thinker", "input": "q"}`)
	if r.at("output.0.content.0.text") != "a" || r.at("output.1.content.0.text") != "r" {
		t.Error(r.text)
	}
}
