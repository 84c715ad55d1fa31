package sim

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"carillon/checkpoint"
	"carillon/checkpoint/shards"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/objstore"
	"carillon/shard"
	"carillon/train"
)

// toyJob is a recipe, together with its results on one undisturbed machine.
type toyJob struct {
	name string
	keys string     // YAML, beyond commonKeys
	data shard.Hash // the dataset; zero for the task's default

	parent *toyJob // the job whose last checkpoint this one is forked from, or nil

	records map[uint64]train.Record // by step
	last    checkpoint.Manifest
	store   objstore.Mem // has a copy of last
}

const commonKeys = `base_model: toy
datasets: [{path: toy.jsonl}]
sequence_len: 8
val_set_size: 24
micro_batch_size: 2
learning_rate: 0.01
`

// shardedKeys are those of a job that may keep its state on the devices. Its undisturbed run does not.
const (
	shardedKeys      = "method: full\nbf16: true\nmax_steps: 32\neval_steps: 8\nload_best_model_at_end: true\n"
	shardedEvalSteps = 8
)

// Each of these recipes has an undisturbed run. In plain, max_steps is not a multiple of eval_steps, so the job
// has both periodic evaluations and a separate final one.
var (
	plain    = &toyJob{name: "plain", keys: "method: lora\nmax_steps: 20\neval_steps: 7\n"}
	bucketed = &toyJob{name: "bucketed", keys: "method: full\nmax_steps: 24\neval_steps: 0\n"}
	best     = &toyJob{name: "the best state", keys: "method: lora\nmax_steps: 18\neval_steps: 4\nload_best_model_at_end: true\n"}
	patient  = &toyJob{
		name: "early stopping",
		keys: "method: full\nmax_steps: 40\neval_steps: 3\nload_best_model_at_end: true\nearly_stopping_patience: 3\n",
	}
	guarded = &toyJob{
		name: "guarded against overfitting",
		keys: "method: lora\nmax_steps: 23\neval_steps: 2\nmax_loss_increase: 0.1\nlr_scheduler: constant\n",
	}
	scored = &toyJob{
		name: "chosen by a score",
		keys: "method: lora\nmax_steps: 19\neval_steps: 4\nload_best_model_at_end: true\nmetric_for_best_model: exact_match\n",
	}
	streamed       = &toyJob{name: "streamed", keys: "method: full\nbf16: true\nmax_steps: 24\neval_steps: 7\n"}
	sharded        = &toyJob{name: "sharded", keys: shardedKeys}
	shardedPatient = &toyJob{name: "sharded, with early stopping", keys: shardedKeys + "early_stopping_patience: 2\n"}
	gathered       = &toyJob{name: "gathered", keys: "task_type: embedding\nmethod: lora\nmax_steps: 20\neval_steps: 7\n"}
	long           = &toyJob{name: "long", keys: "method: lora\nmax_steps: 200\neval_steps: 0\n"}
	wide           = &toyJob{name: "wide", keys: "method: lora\nmax_steps: 200\neval_steps: 0\nlanes: 12\n"}

	// The fork has another batch, schedule and length than its parent, and skips a step.
	forked = &toyJob{
		name: "fork",
		keys: "method: lora\nmax_steps: 38\neval_steps: 6\nload_best_model_at_end: true\nlanes: 5\nskip_steps: [25]\n" +
			"lr_scheduler: warmup_stable_decay\nnum_decay_steps: 5\n",
		parent: plain,
	}

	// Lives use only the shortest recipes.
	shortest = []*toyJob{plain, bucketed, best, guarded, scored, patient, gathered, streamed, sharded, sharded, shardedPatient, forked}
	recipes  = append(slices.Compact(slices.Clone(shortest)), long, wide)
)

// TestMain builds the datasets, and creates the cache directory that all nodes share.
var (
	storedShards = &objstore.Mem{}
	shardHashes  = map[tasks.Task]shard.Hash{} // the default dataset of each task
	largeShard   shard.Hash                    // a dataset that fills all lanes of a step, if their number divides 960
	cacheDir     string
)

// validationBatches is how many batches an evaluation has.
const validationBatches = 12

func TestMain(m *testing.M) {
	// The heap is small, and most of it is garbage.
	debug.SetGCPercent(800)

	// This gives the toy's state eight chunks, twice as many as are stored at a time.
	checkpoint.ChunkSize = 1 << 10

	var err error
	cacheDir, err = os.MkdirTemp("", "sim")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(cacheDir)

	if err := buildShards(); err != nil {
		panic(err)
	}

	m.Run()
}

func buildShards() (err error) {
	for _, task := range []tasks.Task{"", tasks.Embedding} {
		if shardHashes[task], err = buildShard(task, 60); err != nil {
			return err
		}
	}

	largeShard, err = buildShard("", 1920)
	return err
}

// buildShard builds a dataset with n training examples.
func buildShard(task tasks.Task, n int) (shard.Hash, error) {
	examples := make([]shard.Example, n+2*validationBatches)
	for i := range examples {
		for j := range 3 + i%6 {
			examples[i].Tokens = append(examples[i].Tokens, int32((i*7+j*3)%50))
		}

		tokens := examples[i].Tokens
		if task.HasGroups() {
			examples[i] = shard.Group{Rows: slices.Repeat([]shard.Row{{Tokens: tokens}}, 2+i%3)}.Example()
		}
		examples[i].Validation = i >= n
	}

	path := filepath.Join(cacheDir, "toy")
	hash, err := shard.Build(path, shard.Info{Task: cmp.Or(task, tasks.CausalLM), Vocab: 50, Blank: -1}, examples)
	if err != nil {
		return hash, err
	}

	return hash, shards.Put(context.Background(), storedShards, path, func(int64, int64) {})
}

// submission returns the job as a user submits it. otherKeys are recipe keys that must not change the result.
func (r *toyJob) submission(name job.ID, otherKeys string) wire.JobInfo {
	keys := commonKeys + r.keys + otherKeys
	if !strings.Contains(keys, "lanes:") {
		keys += "lanes: 4\n"
	}

	parsed, err := recipe.Parse("toy.yaml", []byte(keys))
	if err != nil {
		panic(err)
	}
	spec := parsed.Spec()
	if r.parent != nil {
		from := r.parent.last
		spec.Fork = job.Fork{Step: from.Step, Digest: from.Digest, Position: 8 * from.Step, FirstCandidate: from.Step + 1}
	}

	var base [32]byte
	shardHash := cmp.Or(r.data, shardHashes[spec.TaskType])
	identity := recipe.Identity(spec, base, shardHash)

	return wire.JobInfo{
		ID:       name,
		Spec:     spec.Encode(),
		Identity: hex.EncodeToString(identity[:]),
		DataHash: shardHash.String(),
		BaseHash: hex.EncodeToString(base[:]),
		Steps:    uint64(spec.MaxSteps),
		Model:    "aa",
		Params:   json.RawMessage(fmt.Sprintf(`[{"name":"w","shape":[%d]}]`, modelSize)),
	}
}

// recipeOf has the recipes by identity, once their undisturbed runs are known.
var (
	recipeOf    = map[string]*toyJob{}
	undisturbed sync.Once
)

// runUndisturbed trains each recipe on one machine, and records the results. Only the first call trains.
func runUndisturbed(t *testing.T) {
	undisturbed.Do(func() {
		for _, r := range recipes {
			simulate(t, usual, func(w *world) {
				w.addMachine()
				w.mustSubmit("a", r, "save_steps: 0\n")
				w.awaitEnd("a", time.Hour)

				r.records = w.judge.records()
				r.last = w.bucket.latest("a")
				if err := checkpoint.Copy(w.ctx, w.bucket.Mem, r.last, &r.store, "a"); err != nil {
					w.t.Fatal(err)
				}
			})
		}

		for _, r := range recipes {
			recipeOf[r.last.Identity] = r
		}
	})

	if len(recipeOf) != len(recipes) {
		t.Fatal("the undisturbed runs have failed")
	}
}
