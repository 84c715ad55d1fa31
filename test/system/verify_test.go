package system

import (
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"carillon"
	"carillon/export"
	"carillon/export/gguf"
	"carillon/internal/testtool"
	"carillon/run"
	"carillon/study/verify"
)

// A real model that was tuned for four steps passes verification when llama.cpp serves it in 8 bits. Its base model
// fails, and so does the tuned model without its chat template.
func TestVerifyWithLlamaCpp(t *testing.T) {
	server := filepath.Join(filepath.Dir(program(t, llamaEnv)), "llama-server")
	dir := t.TempDir()
	merged := tuneAndMerge(t, dir)

	baseFile := filepath.Join(dir, "base.gguf")
	base, _, err := export.ReadBase(merged)
	must(0, err)
	must(0, run.Env{}.Locate(t.Context(), &base))
	must(gguf.Write(base, baseFile, gguf.Options{Weights: "q8_0", Chat: true}))

	tuned := filepath.Join(merged, "model-q8_0.gguf")
	for _, c := range []struct {
		name, says string
		passes     bool
		args       []string
	}{
		{"tuned", "the base model would fail", true, []string{"-m", tuned}},
		{
			"base", "all are the base model's", false,
			[]string{"-m", baseFile, "--chat-template-file", filepath.Join(merged, "chat_template.jinja")},
		},
		{
			"no template", "chat template", false,
			[]string{"-m", tuned, "--chat-template", "{% for m in messages %}{{ m.content }}{% endfor %}"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, err := verify.Model(t.Context(), carillon.Env{}, merged, verify.Options{Server: serveLlama(t, server, c.args)})
			if err != nil {
				t.Fatal(err)
			}

			text := r.Document().String()
			t.Log(text)
			if r.Passed != c.passes || !strings.Contains(text, c.says) {
				t.Errorf("passed: %v; want %v, and %q", r.Passed, c.passes, c.says)
			}
		})
	}
}

// tuneAndMerge returns the directory of a full model with a GGUF file.
func tuneAndMerge(t *testing.T, dir string) string {
	t.Helper()
	exe := buildCarillon(t)
	out := filepath.Join(dir, "run")
	merged := filepath.Join(dir, "merged")

	for _, args := range [][]string{
		{"train", "recipes/assistant.yaml", "--nodes", "1", "--set", "max_steps=4", "--out", out},
		{"export", out, "--out", merged, "--format", "gguf", "--dtype", "q8_0"},
	} {
		cmd := testtool.Command(t, exe, args...)
		cmd.Dir = "../.." // The recipe's paths are relative to the repository's root.
		if text, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%q: %v\n%s", args, err, text)
		}
	}
	return merged
}

// serveLlama runs llama.cpp's server until the test ends.
func serveLlama(t *testing.T, program string, args []string) verify.Server {
	t.Helper()
	address := testtool.FreePorts(t, 1)[0]
	host, port, _ := net.SplitHostPort(address)
	s := verify.Server{URL: "http://" + address, Key: "secret"}

	cmd := testtool.Command(t, program,
		append(args, "--jinja", "--host", host, "--port", port, "--api-key", s.Key, "-c", "512", "-t", "1")...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})

	testtool.Until(t, program+" answers", func() bool {
		r, err := http.Get(s.URL + "/health")
		if err != nil {
			return false
		}
		defer r.Body.Close()
		return r.StatusCode == http.StatusOK
	})
	return s
}
