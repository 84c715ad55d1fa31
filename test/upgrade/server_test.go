package upgrade

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/internal/testtool"
	"carillon/job/recipe"
	"carillon/run"
	"carillon/train"
)

// A server is today's program with an old directory.
type server struct {
	*project
	addr string
}

// serverJob is a fine-tuning job in the API.
type serverJob struct {
	ID     string
	Status string
	Model  string `json:"fine_tuned_model"`
	Error  any
}

// request sends a request with the secret of a key. With a body it is a POST.
func (s server) request(key, path, body string) (status int, answer []byte, err error) {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}

	r := must(http.NewRequestWithContext(s.t.Context(), method, "http://"+s.addr+"/v1/"+path, strings.NewReader(body)))(s.t)
	r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(must(os.ReadFile(s.path("keys/"+key)))(s.t))))
	r.Header.Set("Content-Type", "application/json")

	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()

	answer, err = io.ReadAll(response.Body)
	return response.StatusCode, answer, err
}

// ask returns the answer to a request of alice's that must succeed.
func ask[T any](s server, path, body string) (value T) {
	s.t.Helper()

	status, answer, err := s.request("alice", path, body)
	if err != nil || status != http.StatusOK {
		s.t.Fatalf("%s: %d (%v): %s", path, status, err, answer)
	}
	if err := json.Unmarshal(answer, &value); err != nil {
		s.t.Fatalf("%s: %v: %s", path, err, answer)
	}
	return value
}

// checkAnswersAsBefore compares an answer with the one that the commit's own program has given.
func (s server) checkAnswersAsBefore(path, file string) {
	s.t.Helper()

	var want any
	if err := json.Unmarshal(must(os.ReadFile(s.path(file)))(s.t), &want); err != nil {
		s.t.Fatal(err)
	}
	if got := ask[any](s, path, ""); !reflect.DeepEqual(got, want) {
		s.t.Errorf("%s:\n%v\nwant\n%v", path, got, want)
	}
}

func TestServerGoesOn(t *testing.T) {
	for _, commit := range commits(t, "server") {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			s := server{project: unpack(t, commit, "server"), addr: testtool.FreePorts(t, 1)[0]}
			s.moveFrom("/tmp/carillon-fixture-server", "server")

			ids := testtool.NamesIn(t, s.path("server/jobs"))
			finished, paused, running, queued := ids[0], ids[1], ids[2], ids[3]
			stopped := map[string]stoppedRun{paused: readStopped(s, paused), running: readStopped(s, running)}

			s.background("serve", "base", "--dir", "server", "--listen", s.addr, "--backend", "go", "--offline")
			testtool.Until(t, "the server", func() bool {
				_, _, err := s.request("alice", "models", "")
				return err == nil
			})

			if status, answer, _ := s.request("mallory", "models", ""); status != http.StatusUnauthorized {
				t.Errorf("the revoked key gets %d: %s", status, answer)
			}
			s.checkAnswersAsBefore("files", "answers/files.json")
			s.checkAnswersAsBefore("fine_tuning/jobs/"+finished, "answers/finished.json")

			file := testtool.NamesIn(t, s.path("server/files"))[0]
			uploaded := must(os.ReadFile(s.path("data.jsonl")))(t)
			if _, content, _ := s.request("alice", "files/"+file+"/content", ""); !bytes.Equal(content, uploaded) {
				t.Errorf("the file has %q", content)
			}

			checkpoints := ask[struct{ Data []any }](s, "fine_tuning/jobs/"+finished+"/checkpoints", "")
			if len(checkpoints.Data) != 1 {
				t.Errorf("the finished job has the checkpoints %v, want one", checkpoints.Data)
			}

			// The old result can be queried, downloaded and trained further.
			model := ask[serverJob](s, "fine_tuning/jobs/"+finished, "").Model
			ask[any](s, "completions", fmt.Sprintf(`{"model": %q, "prompt": "1 and", "max_tokens": 2}`, model))
			if status, answer, _ := s.request("alice", "fine_tuning/jobs/"+finished+"/download/adapter", ""); status != http.StatusOK {
				t.Errorf("the download gets %d: %s", status, answer)
			}
			further := ask[serverJob](s, "fine_tuning/jobs",
				fmt.Sprintf(`{"model": %q, "training_file": %q, "carillon": {"max_steps": 2}}`, model, file))

			if j := ask[serverJob](s, "fine_tuning/jobs/"+paused, ""); j.Status != "paused" {
				t.Errorf("the paused job is %s", j.Status)
			}
			ask[any](s, "fine_tuning/jobs/"+paused+"/resume", "{}")

			for _, id := range []string{running, paused, queued, further.ID} {
				s.awaitSuccess(id)
			}
			for id, earlier := range stopped {
				earlier.checkContinued(s, id)
			}
		})
	}
}

func (s server) awaitSuccess(id string) {
	testtool.Poll(s.t, 100*time.Millisecond, testtool.Limit(s.t), "the end of "+id, func() bool {
		j := ask[serverJob](s, "fine_tuning/jobs/"+id, "")
		if j.Status == "failed" {
			s.t.Fatalf("%s has failed: %v", id, j.Error)
		}
		return j.Status == "succeeded"
	})
}

// stoppedRun is what the commit's own program has left of an unfinished job.
type stoppedRun struct {
	curve        []train.Metrics
	hasOtherBits bool // whether today's program computes other bits
}

func readStopped(s server, id string) stoppedRun {
	r := must(run.Open(s.path("server/jobs/" + id + "/run")))(s.t)
	spec := must(recipe.DecodeSpec(r.Origin.Spec))(s.t)

	return stoppedRun{
		curve:        must(r.Curve())(s.t),
		hasOtherBits: recipe.CheckVersion(spec, r.Identity, r.BaseSHA256, r.DataSHA256) != nil,
	}
}

// checkContinued checks that a job has kept its saved steps, and that its events say whether two versions have trained it.
func (earlier stoppedRun) checkContinued(s server, id string) {
	t := s.t
	saved := len(earlier.curve)

	curve := must(must(run.Open(s.path("server/jobs/" + id + "/run")))(t).Curve())(t)
	isSameStep := func(a, b train.Metrics) bool { return a.Digest == b.Digest }
	if len(curve) != 120 || saved == 0 || !slices.EqualFunc(curve[:saved], earlier.curve, isSameStep) {
		t.Errorf("%s has %d steps, which do not begin with its %d saved ones", id, len(curve), saved)
	}

	events := string(must(os.ReadFile(s.path("server/jobs/" + id + "/events.jsonl")))(t))
	if strings.Contains(events, fmt.Sprintf("continues after step %d under carillon", saved)) != earlier.hasOtherBits {
		t.Errorf("%s: want an upgrade after step %d: %v; the events are\n%s", id, saved, earlier.hasOtherBits, events)
	}
}
