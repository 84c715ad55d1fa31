package system

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"carillon"
	"carillon/backend/backendtest"
	"carillon/export/infertest"
	"carillon/internal/testtool"
	"carillon/model"
)

var (
	bits   = flag.Bool("bits", false, "test recipes/demo.yaml too (ten minutes)")
	leaves = flag.Int("leaves", 1, "number of runs of TestLeavingAtAnyMoment, each with another moment")
	steps  = flag.Int("steps", 0, "with -bits: number of steps, instead of the recipe's")
)

// TestMain also runs as the processes that the tests start: a node, a coordinator, or a
// launcher that a test can kill.
func TestMain(m *testing.M) {
	carillon.RunChild()
	if len(os.Args) == 3 && programs[os.Args[1]] != nil {
		exit(programs[os.Args[1]](os.Args[2]))
	}

	testtool.Overlap(4)
	flag.Parse()
	testtool.NoRaceExitDelay()

	code := m.Run()
	if baseModel.dir != "" {
		os.RemoveAll(baseModel.dir)
	}
	os.Exit(code)
}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// programs maps the first argument of the test program to the process that it then runs.
var programs = map[string]func(arg string) error{"launch": launcher, "serve": server, "tokenize": tokenize}

// launcher trains a testRun, given as JSON, and prints its progress as JSON.
func launcher(text string) error {
	r := &testRun{note: func(string) {}, status: func(p progress) {
		if err := json.NewEncoder(os.Stdout).Encode(p); err != nil {
			os.Exit(1) // The test has ended.
		}
	}}
	if err := json.Unmarshal([]byte(text), r); err != nil {
		return err
	}

	_, err := r.train(context.Background())
	return err
}

// tokenize prints the tokens of each line of standard input, for tokens.py.
func tokenize(dir string) error {
	tok, err := model.OpenTokenizer(dir)
	if err != nil {
		return err
	}

	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		ids := tok.AddSpecialTokens(tok.Encode(lines.Text(), nil), nil)
		fmt.Println(strings.Trim(fmt.Sprint(ids), "[]"))
	}
	return lines.Err()
}

// tiny is the configuration of a GPT-2 with one layer and 32 channels.
const tiny = `{"model_type": "gpt2", "architectures": ["GPT2LMHeadModel"], "vocab_size": 280, "n_embd": 32, "n_head": 4,
"n_layer": 1, "n_positions": 64, "n_inner": null, "activation_function": "gelu_new", "layer_norm_epsilon": 1e-05,
"initializer_range": 0.02, "tie_word_embeddings": true, "bos_token_id": 279, "eos_token_id": 279}`

// baseModel is the base model of all tests, created once.
var baseModel struct {
	sync.Once
	dir string
	err error
}

// base returns the directory of the tiny base model.
func base(t *testing.T) string {
	t.Helper()
	baseModel.Do(func() {
		if baseModel.dir, baseModel.err = os.MkdirTemp("", "carillon-base"); baseModel.err != nil {
			return
		}
		baseModel.err = infertest.Make(backendtest.Go(t), baseModel.dir, tiny, 280, 1)
	})
	if baseModel.err != nil {
		t.Fatal(baseModel.err)
	}
	return baseModel.dir
}
