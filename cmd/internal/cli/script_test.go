package cli

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"carillon/backend"
	"carillon/checkpoint"
	"carillon/export"
	"carillon/export/infertest"
	"carillon/internal/hub/hubtest"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/model"
	"carillon/objstore/dir"
	"carillon/run"
)

func TestMain(m *testing.M) {
	testtool.NoRaceExitDelay()
	testtool.Overlap(3)

	// launch copies this program to its hosts under such a name.
	if strings.HasPrefix(filepath.Base(os.Args[0]), "carillon-") {
		Main(Carillon())
	}
	testscript.Main(m, map[string]func(){"carillon": func() { Main(Carillon()) }})
}

// TestScripts_Race runs the program as a user does, in separate processes.
func TestScripts_Race(t *testing.T) {
	models, err := filepath.Abs(filepath.Join("..", "..", "..", "model", "testdata"))
	if err != nil {
		t.Fatal(err)
	}
	data, err := filepath.Abs(filepath.Join("..", "..", "..", "recipes", "data"))
	if err != nil {
		t.Fatal(err)
	}

	hubtest.Start(t) // This also keeps the scripts from reaching the real Hub.
	testscript.Run(t, testscript.Params{
		Dir: filepath.Join("testdata", "script"),
		Setup: func(env *testscript.Env) error {
			env.Setenv("MODELS", models) // small models of each family
			env.Setenv("DATA", data)     // small datasets
			env.Setenv("HF_ENDPOINT", os.Getenv("HF_ENDPOINT"))
			env.Setenv("HF_HOME", filepath.Join(env.WorkDir, "huggingface"))
			return nil
		},
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){
			"tiny":     tiny,
			"prefix":   prefix,
			"saved":    saved,
			"cut":      cut,
			"nan":      nan,
			"poisoned": poisoned,
			"exits":    exits,
			"taken":    taken,
			"clone":    clone,
			"user":     user,
			"follow":   follow,
			"page":     page,
			"python":   python,

			"probabilities": probabilities,
			"samejob":       sameJob,
		},
		Condition: holds,
	})
}

// samejob RUN RUN checks that two runs have one identity.
func sameJob(ts *testscript.TestScript, _ bool, args []string) {
	var identities []string
	for _, dir := range args {
		r, err := run.Open(ts.MkAbs(dir))
		ts.Check(err)
		identities = append(identities, r.Identity)
	}

	if identities[0] != identities[1] {
		ts.Fatalf("the runs have the identities %q", identities)
	}
}

// tiny BASE ADAPTER [SEED] makes a small model and an adapter for it.
func tiny(ts *testscript.TestScript, _ bool, args []string) {
	be, err := backend.Open(context.Background(), backend.Options{Name: backend.Go})
	ts.Check(err)
	defer be.Close()

	base := ts.MkAbs(args[0])
	adapter := ts.MkAbs(args[1])
	seed := 1
	if len(args) > 2 {
		seed, err = strconv.Atoi(args[2])
		ts.Check(err)
	}

	ts.Check(infertest.BaseWithSeed(be, base, uint64(seed)))
	ts.Check(infertest.Adapter(be, base, adapter, 1))
}

// poisoned BASE makes a model whose loss is not finite for a text with a tilde.
func poisoned(ts *testscript.TestScript, _ bool, args []string) {
	be, err := backend.Open(context.Background(), backend.Options{Name: backend.Go})
	ts.Check(err)
	defer be.Close()

	ts.Check(infertest.Poisoned(be, ts.MkAbs(args[0])))
}

// prefix BASE ADAPTER makes a prefix adapter for a model that tiny has made.
func prefix(ts *testscript.TestScript, _ bool, args []string) {
	be, err := backend.Open(context.Background(), backend.Options{Name: backend.Go})
	ts.Check(err)
	defer be.Close()

	spec := job.Spec{
		Tuning:   job.Tuning{Method: "prefix", Prefix: &job.Prefix{NumVirtualTokens: 3}},
		Batching: job.Batching{Seed: 5},
	}
	ts.Check(infertest.Untrained(be, ts.MkAbs(args[0]), ts.MkAbs(args[1]), spec))
}

// saved RUN JOB [STEP] makes a run's directory with a checkpoint of tiny's adapter, by
// default of step 7.
func saved(ts *testscript.TestScript, _ bool, args []string) {
	store, err := dir.Open(ts.MkAbs(filepath.Join(args[0], "store")))
	ts.Check(err)
	m, state, err := checkpointOf(job.ID(args[1]), ts.MkAbs("adapter"), ts.MkAbs("base"))
	ts.Check(err)
	if len(args) > 2 {
		m.Step, err = strconv.ParseUint(args[2], 10, 64)
		ts.Check(err)
	}

	ctx := context.Background()
	head, err := checkpoint.Claim(ctx, store, m.Job, checkpoint.Head{Term: 1})
	ts.Check(err)

	m.Incarnation = head.Incarnation
	m.Size = int64(len(state))
	for i, r := range checkpoint.Ranges(m.Size) {
		sum, err := checkpoint.PutChunk(ctx, store, m.Job, m.Generation, m.Step, state[r.From:r.To])
		ts.Check(err)
		m.Chunks = append(m.Chunks, checkpoint.Chunk{Index: i, SHA256: sum, Size: r.To - r.From})
	}

	_, err = checkpoint.Commit(ctx, store, head, m)
	ts.Check(err)
}

// checkpointOf makes a checkpoint of an adapter.
func checkpointOf(id job.ID, adapter, base string) (checkpoint.Manifest, []byte, error) {
	info, tensors, err := export.Open(adapter)
	if err != nil {
		return checkpoint.Manifest{}, nil, err
	}

	parsed, err := recipe.Parse("tiny.yaml", fmt.Appendf(nil, "base_model: %s\nmethod: lora\ndatasets: [{path: x}]\n", base))
	if err != nil {
		return checkpoint.Manifest{}, nil, err
	}
	spec := parsed.Spec()
	spec.LoRA = info.LoRA

	hash, err := model.HashDir(base, model.Options{})
	if err != nil {
		return checkpoint.Manifest{}, nil, err
	}

	zeros := hex.EncodeToString(make([]byte, 32))
	m := checkpoint.Manifest{
		Job:      id,
		Identity: zeros,
		BaseHash: hex.EncodeToString(hash[:]),
		DataHash: zeros,
		Digest:   zeros,
		Step:     7,
		Spec:     spec.Encode(),
	}

	var w []float32
	for _, t := range tensors { // export.Open sorts the tensors by name, as a checkpoint does.
		m.Params = append(m.Params, checkpoint.Param{Name: t.Name, Shape: t.Shape})
		w = append(w, t.Data...)
	}

	moments := make([]float32, len(w))
	m.Hashes = checkpoint.HashesOf(w, moments, moments)
	return m, checkpoint.EncodeState(nil, w, moments, moments, 7), nil
}

// cut FILE removes the second half of a file; FILE may be a pattern.
func cut(ts *testscript.TestScript, _ bool, args []string) {
	paths, err := filepath.Glob(ts.MkAbs(args[0]))
	ts.Check(err)
	if len(paths) != 1 {
		ts.Fatalf("%s: %d files", args[0], len(paths))
	}

	info, err := os.Stat(paths[0])
	ts.Check(err)
	ts.Check(os.Truncate(paths[0], info.Size()/2))
}

// taken FILE starts AWS's metadata service for a spot machine. Once FILE has content, it
// announces that the machine will be taken away.
func taken(ts *testscript.TestScript, _ bool, args []string) {
	path := ts.MkAbs(args[0])
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		info, err := os.Stat(path)
		isPreempted := err == nil && info.Size() > 0

		switch {
		case r.Method == http.MethodPut:
			w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "21600")
			fmt.Fprint(w, "token")
		case !isPreempted || !strings.HasSuffix(r.URL.Path, "/spot/instance-action"):
			w.WriteHeader(http.StatusNotFound)
		default:
			fmt.Fprint(w, `{"action":"terminate","time":"2026-11-27T12:00:00Z"}`)
		}
	}))

	ts.Defer(server.Close)
	ts.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", server.URL)
}

// nan FILE sets the last weight of a safetensors file to NaN.
func nan(ts *testscript.TestScript, _ bool, args []string) {
	path := ts.MkAbs(args[0])
	data, err := os.ReadFile(path)
	ts.Check(err)
	binary.LittleEndian.PutUint32(data[len(data)-4:], math.Float32bits(float32(math.NaN())))
	ts.Check(os.WriteFile(path, data, 0o644))
}

// exits STATUS COMMAND... runs a command and expects this exit status.
func exits(ts *testscript.TestScript, _ bool, args []string) {
	want, err := strconv.Atoi(args[0])
	ts.Check(err)

	err = ts.Exec(args[1], args[2:]...)
	var exit *exec.ExitError
	if !errors.As(err, &exit) {
		ts.Fatalf("%q: %v, expected status %d", args[1:], err, want)
	}
	if got := exit.ExitCode(); got != want {
		ts.Fatalf("%q ends with status %d, expected %d", args[1:], got, want)
	}
}

// probabilities FILE... expects the same probabilities in the first record of each file of predictions.
func probabilities(ts *testscript.TestScript, _ bool, files []string) {
	first := regexp.MustCompile(`"probabilities":\{[^}]+`)
	want := first.FindString(ts.ReadFile(files[0]))
	for _, file := range files[1:] {
		if got := first.FindString(ts.ReadFile(file)); got == "" || got != want {
			ts.Fatalf("%s has %s, and %s has %s", files[0], want, file, got)
		}
	}
}

func TestRunPrintsAnErrorOnce(t *testing.T) {
	var stdout, stderr bytes.Buffer
	if code := execute(t.Context(), Carillon(), []string{"export", "nowhere"}, nil, &stdout, &stderr); code != 1 {
		t.Errorf("status %d, want 1", code)
	}
	if got := stderr.String(); strings.Count(got, "\n") != 1 || stdout.Len() > 0 {
		t.Errorf("stderr %q, stdout %q; want one line on stderr", got, stdout.String())
	}
}
