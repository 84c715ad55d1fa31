package systest

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"testing"

	"carillon/cluster/coordinator"
	"carillon/cluster/launch"
	"carillon/cluster/leader"
	"carillon/cluster/node"
	"carillon/internal/testtool"
	"carillon/model/backend"
	"carillon/model/infer/infertest"
)

var (
	bits   = flag.Bool("bits", false, "test recipes/demo.yaml too (ten minutes)")
	leaves = flag.Int("leaves", 1, "number of runs of TestLeavingAtAnyMoment, each with another moment")
	steps  = flag.Int("steps", 0, "with -bits: number of steps, instead of the recipe's")
)

// TestMain also runs as the processes that the tests start: a node, a coordinator, or a
// launcher that a test can kill.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case "trainer":
			exit(node.Command(context.Background(), os.Args[2:], os.Stdin, os.Stderr))
		case "voter":
			exit(coordinator.Command(context.Background(), os.Args[2:], os.Stdin, os.Stderr))
		case "launch":
			exit(launcher(os.Args[2]))
		}
	}
	testtool.Overlap()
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

// launcher runs a launch.Config, given as JSON, and prints each status as JSON.
func launcher(config string) error {
	var cfg launch.Config
	if err := json.Unmarshal([]byte(config), &cfg); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	cfg.View, cfg.Log = &printer{json.NewEncoder(os.Stdout)}, slog.New(slog.DiscardHandler)
	_, err := launch.Run(ctx, cfg)
	return err
}

// printer is a launch.View that prints each status.
type printer struct{ out *json.Encoder }

func (p *printer) Note(string)               {}
func (p *printer) Progress(string, int, int) {}
func (p *printer) Status(s leader.Status) {
	if err := p.out.Encode(s); err != nil {
		os.Exit(1) // the test has ended
	}
}

// tiny is the configuration of a GPT-2 with two layers and 32 channels.
const tiny = `{"model_type": "gpt2", "architectures": ["GPT2LMHeadModel"], "vocab_size": 280, "n_embd": 32, "n_head": 4,
"n_layer": 2, "n_positions": 64, "n_inner": null, "activation_function": "gelu_new", "layer_norm_epsilon": 1e-05,
"initializer_range": 0.02, "tie_word_embeddings": true, "bos_token_id": 279, "eos_token_id": 279}`

// baseModel is the base model of all tests, created once.
var baseModel struct {
	sync.Once
	dir string
	err error
}

// base returns the folder of the tiny base model.
func base(t *testing.T) string {
	t.Helper()
	baseModel.Do(func() {
		if baseModel.dir, baseModel.err = os.MkdirTemp("", "systest"); baseModel.err != nil {
			return
		}
		be, err := backend.Open(context.Background(), backend.Options{Name: backend.Go})
		if baseModel.err = err; err == nil {
			baseModel.err = infertest.Make(be, baseModel.dir, tiny, 280, 1)
			be.Close()
		}
	})
	if baseModel.err != nil {
		t.Fatal(baseModel.err)
	}
	return baseModel.dir
}
