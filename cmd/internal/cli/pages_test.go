package cli

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"al.essio.dev/pkg/shellescape"
	"github.com/rogpeppe/go-internal/testscript"

	"carillon/backend"
	"carillon/export/infertest"
	"carillon/internal/hub"
	"carillon/internal/testtool"
)

var realModels = flag.Bool("real", false, "run the commands of the docs with the real models and all steps")

// root is the repository.
var root, _ = filepath.Abs("../../..")

// tinyModels take the place of the models in the documentation.
var tinyModels = map[string]string{
	"sentence-transformers/all-MiniLM-L6-v2": tinyLlama,
	"HuggingFaceTB/SmolLM2-135M-Instruct":    tinyLlama,
	"cross-encoder/ms-marco-MiniLM-L6-v2":    tinyLlama,
	"google-t5/t5-small":                     infertest.T5,
}

const tinyLlama = `{"model_type": "llama", "architectures": ["LlamaForCausalLM"], "vocab_size": 260, "hidden_size": 32,
"intermediate_size": 32, "num_hidden_layers": 1, "num_attention_heads": 1, "num_key_value_heads": 1,
"max_position_embeddings": 512, "rms_norm_eps": 1e-5, "hidden_act": "silu", "eos_token_id": 259, "initializer_range": 0.02}`

const tinyTemplate = `{% for m in messages %}{{ m.role }}: {{ m.content }}{{ eos_token }}{% endfor %}{% if add_generation_prompt ` +
	`%}assistant: {% endif %}`

// realHub is made before a test starts a hub of its own.
var realHub = hub.New(io.Discard)

// clone gives the script what a reader of the docs has: the directory recipes, and the models under their names.
func clone(ts *testscript.TestScript, _ bool, _ []string) {
	for _, dir := range []string{"recipes", "demo"} {
		ts.Check(os.Symlink(filepath.Join(root, dir), ts.MkAbs(dir)))
	}

	be, err := backend.Open(context.Background(), backend.Options{Name: backend.Go})
	ts.Check(err)
	defer be.Close()

	for name, config := range tinyModels {
		dir := ts.MkAbs(name)
		if *realModels {
			linkRealModel(ts, name)
		} else {
			ts.Check(infertest.Make(be, dir, config, infertest.Vocab, 1))
			ts.Check(os.WriteFile(filepath.Join(dir, "chat_template.jinja"), []byte(tinyTemplate), 0o644))
		}
	}
}

func linkRealModel(ts *testscript.TestScript, name string) {
	dir, err := realHub.Locate(context.Background(), name)
	ts.Check(err)
	ts.Check(os.MkdirAll(ts.MkAbs(filepath.Dir(name)), 0o755))
	ts.Check(os.Symlink(dir, ts.MkAbs(name)))

	cache, err := os.UserCacheDir() // The cache holds XLA's plugin.
	ts.Check(err)
	ts.Setenv("XDG_CACHE_HOME", cache)
}

// shortFlags make a verb quick, unless the models are real.
var shortFlags = map[string]string{
	"train":   "--backend go --set num_epochs=0.02 --set eval_examples=4 --set lanes=1 --limit 60 --set watch_tokens=1",
	"compare": "--backend go --set max_steps=1 --set eval_examples=4 --set lanes=1 --shots 0 --limit 60 --set watch_tokens=1",
	"sweep":   "--backend go --set max_steps=2 --set eval_examples=4 --set lanes=1 --limit 60",
	"eval":    "--backend go --max-new-tokens 2",
	"audit":   "--backend go",
	"predict": "--backend go --max-new-tokens 2",
	"chat":    "--backend go --max-new-tokens 2",

	"reproduce": "--backend go",
	"verify":    "--backend go",
}

// user VERB ARG... runs carillon as a user types it. Without -real, it adds shortFlags.
func user(ts *testscript.TestScript, fails bool, args []string) {
	typeLine(ts, fails, "carillon "+shellescape.QuoteCommand(args))
}

// typeLine gives a command of carillon to the shell.
func typeLine(ts *testscript.TestScript, fails bool, line string) {
	verb := strings.Fields(line)[1]
	if !*realModels {
		line = strings.Replace(line, " --epochs 3", "", 1) // It would conflict with the short flags.
		flags := shortFlags[verb]
		if strings.Contains(line, "max_steps=") { // max_steps and num_epochs exclude each other.
			flags = strings.Replace(flags, " --set num_epochs=0.02", "", 1)
		}

		// The tiny models have a token for each byte, so whole mails would be slow.
		trains := verb == "train" || verb == "compare" || verb == "sweep"
		if trains && strings.Contains(line, "mails") {
			flags += " --set sequence_len=16"
		}
		line = strings.Replace(line, " "+verb, " "+verb+" "+flags, 1)
	}

	ts.Logf("$ %s", line)
	if err := ts.Exec("sh", "-c", line); (err != nil) != fails {
		ts.Fatalf("%s: error %v", line, err)
	}
}

// follow FILE [VERB] runs the command that ends a line of FILE, which may be stdout or stderr. The default verb is train.
func follow(ts *testscript.TestScript, _ bool, args []string) {
	verb := cmp.Or(strings.Join(args[1:], " "), "train")
	line := regexp.MustCompile(`carillon ` + verb + ` .*`).FindString(ts.ReadFile(args[0]))
	if line == "" {
		ts.Fatalf("%s proposes no command", args[0])
	}
	typeLine(ts, false, line)
}

// commandOrOutput matches a command that a page shows as code, or the output of the preceding command.
var commandOrOutput = regexp.MustCompile("(?m)^    (carillon .*)|^<!-- output -->\n```text\n((?s).*?)^```$")

// page FILE [HEADING] runs the commands of carillon that a page, or one of its sections, shows as code. With the real models,
// it also checks the outputs that the page shows, or with -update rewrites them.
func page(ts *testscript.TestScript, _ bool, args []string) {
	file := filepath.Join(root, args[0])
	whole := ts.ReadFile(file)

	text := whole
	if len(args) > 1 {
		_, text, _ = strings.Cut(text, "\n## "+args[1])
		text, _, _ = strings.Cut(text, "\n## ")
	}
	if !commandOrOutput.MatchString(text) {
		ts.Fatalf("%s shows no command", args)
	}

	current := commandOrOutput.ReplaceAllStringFunc(text, func(match string) string {
		parts := commandOrOutput.FindStringSubmatch(match)
		if command := parts[1]; command != "" {
			typeLine(ts, false, command)
			return match
		}

		printed := withoutTimes(strings.ReplaceAll(ts.ReadFile("stdout"), ts.MkAbs(".")+"/", ""))
		if *realModels && *update {
			return "<!-- output -->\n```text\n" + printed + "```"
		}
		if *realModels && printed != parts[2] {
			ts.Fatalf("%s does not show this output; run make e2e SUITE=docs UPDATE=1", args[0])
		}
		return match
	})

	if current != text {
		ts.Check(os.WriteFile(file, []byte(strings.Replace(whole, text, current, 1)), 0o644))
	}
}

// trainingTime matches the measured time in the summary of a run.
var trainingTime = regexp.MustCompile(`(?m)^(\d+ steps|fitted) in [\d.]+ s`)

// withoutTimes returns the part of an output that is the same on every machine.
func withoutTimes(output string) string {
	return trainingTime.ReplaceAllString(output, "$1 in ... s")
}

// python FILE N [CODE] runs the Nth block of Python of a page as a module, and then CODE.
func python(ts *testscript.TestScript, _ bool, args []string) {
	blocks := regexp.MustCompile("(?s)```python\n(.*?)```").FindAllStringSubmatch(ts.ReadFile(filepath.Join(root, args[0])), -1)
	n, err := strconv.Atoi(args[1])
	ts.Check(err)

	code := "__name__ = 'page'\n" + blocks[n-1][1] + strings.Join(args[2:], "\n")
	ts.Check(ts.Exec(cmp.Or(os.Getenv("CARILLON_PYTHON"), "python3"), "-c", code))
}

// holds answers the conditions [real] and [long] of scripts.
func holds(condition string) (bool, error) {
	switch condition {
	case "real":
		return *realModels, nil
	case "long":
		return *realModels || testtool.WithLongTests(), nil
	}
	return false, fmt.Errorf("unknown condition %q", condition)
}
