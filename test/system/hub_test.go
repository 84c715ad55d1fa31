package system

import (
	"bytes"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"carillon"
	"carillon/backend"
	"carillon/internal/hub/hubtest"
	"carillon/internal/safetensors"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/metrics"
	"carillon/run"
)

// hubJob is a job whose base model is on a Hub, which this process's submitter and coordinator both use.
type hubJob struct {
	t      *testing.T
	server *hubtest.Server
	recipe carillon.Recipe

	mu        sync.Mutex
	downloads []*http.Request // of the whole weights
	notes     []string
}

const hubModel = "me/bells"

func newHubJob(t *testing.T, set ...string) *hubJob {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	j := &hubJob{t: t, server: hubtest.Start(t)}

	files := map[string][]byte{}
	for _, name := range testtool.NamesIn(t, base(t)) {
		content, err := os.ReadFile(filepath.Join(base(t), name))
		if err != nil {
			t.Fatal(err)
		}
		files[name] = content
	}
	j.server.Add(hubModel, files)

	j.server.Answer(func(_ http.ResponseWriter, r *http.Request) {
		if isWholeWeights(r) {
			j.mu.Lock()
			defer j.mu.Unlock()
			j.downloads = append(j.downloads, r)
		}
	})

	s := spec(t, set...)
	s.BaseModel = hubModel
	j.recipe = recipeOf(s)
	return j
}

func isWholeWeights(r *http.Request) bool {
	return strings.HasSuffix(r.URL.Path, safetensors.SingleFile) && r.Header.Get("Range") == ""
}

// submit trains the job in a cluster. If isHuge is set, the plan claims that the model has 70 billion parameters.
func (j *hubJob) submit(c *cluster, name job.ID, isHuge bool) *run.Run {
	t := j.t
	t.Helper()

	env := carillon.Env{Backend: backend.Go, DeferWeights: true, OnEvent: func(e run.Event) {
		if note, ok := e.(run.Note); ok {
			j.mu.Lock()
			defer j.mu.Unlock()
			j.notes = append(j.notes, note.Text)
		}
	}}

	recipe := with(t, j.recipe, "output_dir="+t.TempDir())
	recipe.Name = name

	p, err := carillon.NewPlan(t.Context(), env, recipe)
	if err != nil {
		t.Fatal(err)
	}
	if isHuge {
		p.Base.Total = 70e9
	}

	r, err := carillon.Train(testtool.Context(t), env, p, carillon.TrainOptions{Runner: carillon.Cluster{Client: c.user}})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func (j *hubJob) submitterHasWeights() bool {
	found, _ := filepath.Glob(filepath.Join(os.Getenv("HF_HOME"), "hub/*/snapshots/*", safetensors.SingleFile))
	return found != nil
}

func TestTheWeightsOfALargeModelDoNotPassThroughTheSubmitter(t *testing.T) {
	j := newHubJob(t, "watch=general", "watch_tokens=60", "max_steps=4", "eval_steps=2")
	j.server.Gated = map[string]bool{hubModel: true}
	t.Setenv("HF_TOKEN", hubtest.Token)

	c := startCluster(t)
	c.machine("m1", "go")
	r := j.submit(c, "first", true)

	// The coordinator tries without a token, although it has one of its own, and then gets the user's.
	if len(j.downloads) != 2 || j.downloads[0].Header.Get("Authorization") != "" || j.submitterHasWeights() {
		t.Errorf("%d downloads of the weights; the submitter has them: %v", len(j.downloads), j.submitterHasWeights())
	}
	checkLacks(t, hubtest.Token, filepath.Dir(c.storeDir), r.Dir)

	if !strings.Contains(r.NotEvaluated, "minutes on this machine") || !r.Scores.Strongest().Untested || len(r.Forgetting) != 1 {
		t.Fatalf("the run is %+v", r.Record)
	}

	// A second job finds the weights in the store. This submitter can evaluate it, and confirms the nodes' losses.
	evaluated := j.submit(c, "second", false)
	if len(j.downloads) != 3 || !j.submitterHasWeights() || evaluated.NotEvaluated != "" || evaluated.Scores.Strongest().Untested {
		t.Fatalf("after %d downloads, the run is %+v", len(j.downloads), evaluated.Record)
	}

	for i, pair := range [][2]*metrics.Scores{{r.Scores, evaluated.Scores}, {r.BaseScores, evaluated.BaseScores}} {
		if difference := pair[0].Values[metrics.Loss] - pair[1].Values[metrics.Loss]; max(difference, -difference) > 1e-4 {
			t.Errorf("scores %d: the nodes have %v, and the submitter %v", i, pair[0].Values, pair[1].Values)
		}
	}
	if r.Identity != evaluated.Identity || r.AdapterSHA256 != evaluated.AdapterSHA256 {
		t.Errorf("the results differ: %+v and %+v", r.Record, evaluated.Record)
	}
}

// checkLacks fails if a file below the directories contains a secret.
func checkLacks(t *testing.T, secret string, dirs ...string) {
	t.Helper()

	for _, dir := range dirs {
		err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return err
			}
			if content, _ := os.ReadFile(path); bytes.Contains(content, []byte(secret)) {
				t.Errorf("%s contains %s", path, secret)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestAPublicModelGetsNoTokenAndIsUploadedIfTheClusterCannotFetchIt(t *testing.T) {
	testtool.Long(t)

	for name, refuse := range map[string]http.HandlerFunc{
		"is reachable":      nil,
		"is blocked":        func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusProxyAuthRequired) },
		"sends other bytes": func(w http.ResponseWriter, _ *http.Request) { w.Write(make([]byte, 1<<20)) },
	} {
		t.Run(name, func(t *testing.T) {
			j := newHubJob(t, "max_steps=3")
			t.Setenv("HF_TOKEN", hubtest.Token)

			// Only the submitter sends a token.
			j.server.AnswerFiles(func(w http.ResponseWriter, r *http.Request) {
				if refuse != nil && r.Header.Get("Authorization") == "" {
					refuse(w, r)
				}
			})

			c := startCluster(t)
			c.machine("m1", "go")
			r := j.submit(c, "job", true)

			isUploaded := strings.Contains(strings.Join(j.notes, "\n"), "uploaded from this machine instead")
			if isUploaded != (refuse != nil) || j.submitterHasWeights() != isUploaded || r.AdapterSHA256 == "" {
				t.Errorf("the notes are %q, and the run is %+v", j.notes, r.Record)
			}
			if j.downloads[0].Header.Get("Authorization") != "" {
				t.Error("the cluster has got the token")
			}
		})
	}
}
