package hub_test

import (
	"io"
	"os"
	"strings"
	"testing"

	"carillon/internal/hub"
	"carillon/internal/hub/hubtest"
)

func TestAMistypedPathIsNotFetched(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("runs/chat", model())
	t.Chdir(dirWith(t, map[string][]byte{"runs/chats/config.json": nil, "runs/charts/config.json": nil}))

	wantError(t, "runs/chat", "there is no directory runs/chat; did you mean runs/chats?")
	wantError(t, "./rusn/chats/", "did you mean runs/chats?")
	wantError(t, "runs/mails", "for the Hub's repository of that name, write runs/mails@main")
	wantError(t, "runs/chats@4", "runs/chats")
	wantError(t, "runs/mails@v1", "write runs/mails@main")
	wantNoRequests(t, s)

	wantError(t, "run/chats", "did you mean the directory runs/chats?")
	locate(t, "runs/chat@main")
	locate(t, "runs/chat@"+s.Commit("runs/chat"))
}

func TestAURLGetsItsName(t *testing.T) {
	s := hubtest.Start(t)

	for address, want := range map[string]string{
		"https://huggingface.co/me/bell-0.6B":                  "me/bell-0.6B",
		"https://huggingface.co/me/bell/?library=peft":         "me/bell",
		"https://huggingface.co/me/bell/tree/v1":               "me/bell@v1",
		"https://huggingface.co/me/bell/blob/main/config.json": "me/bell",
		"https://huggingface.co/gpt2/tree/main":                "openai-community/gpt2",
		"hf.co/me/bell":                                        "me/bell",
		"hf://me/bell@v1":                                      "me/bell@v1",
		s.URL + "/me/bell":                                     "me/bell",
		"https://example.com/me/bell":                          "",
	} {
		if got, _ := hub.New(io.Discard).NameInURL(address); got != want {
			t.Errorf("%s: got %q; want %q", address, got, want)
		}
	}

	wantError(t, "https://huggingface.co/me/bell", "is a URL; give the repository's name, me/bell")
	wantNoRequests(t, s)
}

func TestAWrongNameGetsItsFix(t *testing.T) {
	hubtest.Start(t).Add("me/bell", model())
	locate(t, "me/bell")
	t.Chdir(dirWith(t, map[string][]byte{"runs/chats/config.json": nil, "runs/gpt-4-style/config.json": nil}))

	wantError(t, "Bell", "did you mean me/bell?")
	wantError(t, "chats", "did you mean runs/chats?")
	wantError(t, "gpt-4-style", "did you mean runs/gpt-4-style?")
	wantError(t, "gpt-4o", "weights are not public")
	wantError(t, "claude-runs/chats/model", "expected the path of a model")
	wantError(t, "llama3.2:1b", "Ollama's models cannot be loaded")
	wantError(t, "bell.gguf", "GGUF cannot be loaded")
	wantError(t, "~/bell", "write the full path")

	// A model in the working directory must not hide those in runs.
	if err := os.WriteFile("config.json", nil, 0o644); err != nil {
		t.Fatal(err)
	}

	for path, fix := range map[string]string{
		"hub/models--me--bell/":  "its name, me/bell",
		"runs/chats/config.json": "contains it, runs/chats",
		"runs":                   "such as runs/chats",
	} {
		if got := hub.AdviceForPath(path); !strings.HasSuffix(got, fix) {
			t.Errorf("%s: got %q; want %q", path, got, fix)
		}
	}
}
