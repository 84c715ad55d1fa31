package system

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"carillon"
	"carillon/backend"
	"carillon/cluster/client"
	"carillon/cluster/ledger"
	"carillon/internal/testtool"
	"carillon/objstore/open"
	"carillon/serve"
	"carillon/serve/keys"
)

// serverConfig configures a server process.
type serverConfig struct {
	Dir, Base, Hub string
	Memory, Disk   int64 // a job's limits in bytes
}

// server prints its address, and serves the model "tiny" until it is killed.
func server(text string) (err error) {
	var s serverConfig
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		return err
	}

	c := serve.Config{Listen: "127.0.0.1:0", Dir: s.Dir, Models: []carillon.NamedModel{{Name: "tiny", Path: s.Base}}}
	c.JobMemory = s.Memory
	c.JobDisk = s.Disk
	c.UploadDisk = s.Disk
	if s.Hub != "" {
		if c.Cluster, err = client.Dial(s.Hub, nil); err != nil {
			return err
		}
	}

	listening, err := serve.Listen(context.Background(), carillon.Env{Backend: backend.Go, Offline: true}, c)
	if err != nil {
		return err
	}
	fmt.Println(listening.URL())
	return listening.Serve(context.Background())
}

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

// startServer runs server in a child process.
func startServer(t *testing.T, c serverConfig) (url string, kill func()) {
	cmd := testtool.Command(t, os.Args[0], "serve", string(must(json.Marshal(c))))
	cmd.Stderr = t.Output()
	out := must(cmd.StdoutPipe())
	must(0, cmd.Start())

	kill = sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	t.Cleanup(kill)
	return strings.TrimSpace(must(bufio.NewReader(out).ReadString('\n'))), kill
}

// apiObject has the fields of files and jobs that the tests need.
type apiObject struct {
	ID, Status string
	Error      any
	Carillon   struct {
		Hash string `json:"adapter_sha256"`
	}
	text string
}

func answerOf(r *http.Response, err error) (o apiObject) {
	must(0, err)
	defer r.Body.Close()

	o.text = string(must(io.ReadAll(r.Body)))
	must(0, json.Unmarshal([]byte(o.text), &o))
	return o
}

// createJob uploads a file, creates a long job, and returns its path.
func createJob(url, file string) string {
	return createJobWith(url, file, `"max_steps": 200, "lanes": 2, "micro_batch_size": 1, "save_steps": 20, "watch": "none"`)
}

func createJobWith(url, file, keys string) string {
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	must(must(form.CreateFormFile("file", "data.jsonl")).Write(must(os.ReadFile(file))))
	must(0, form.WriteField("purpose", "fine-tune"))
	must(0, form.Close())
	id := answerOf(http.Post(url+"/v1/files", form.FormDataContentType(), &body)).ID

	request := fmt.Sprintf(`{"model": "tiny", "training_file": %q, "carillon": {%s}}`, id, keys)
	return "/v1/fine_tuning/jobs/" + answerOf(http.Post(url+"/v1/fine_tuning/jobs", "", strings.NewReader(request))).ID
}

// hashOfJob waits for the end of a job, and returns the hash of its adapter.
func hashOfJob(t *testing.T, url string) string {
	var j apiObject
	testtool.Until(t, "the job's end", func() bool {
		j = answerOf(http.Get(url))
		return j.Status == "succeeded" || j.Error != nil
	})
	if j.Error != nil {
		t.Fatal(j.text)
	}
	return j.Carillon.Hash
}

func TestAJobSurvivesAKilledServer(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	file := spec(t).Datasets[0].Path
	url, _ := startServer(t, serverConfig{Dir: t.TempDir(), Base: base(t)})
	want := hashOfJob(t, url+createJob(url, file))

	for _, where := range []string{"here", "cluster"} {
		t.Run(where, func(t *testing.T) {
			config := serverConfig{Dir: t.TempDir(), Base: base(t)}
			if where == "cluster" {
				c := startCluster(t)
				c.machine("m1", "go:2")
				config.Hub = c.hubs[0]
			}

			url, kill := startServer(t, config)
			path := createJob(url, file)
			testtool.Until(t, "a checkpoint", func() bool {
				return strings.Contains(answerOf(http.Get(url+path+"/events?limit=1000")).text, " saved")
			})

			kill()
			url, _ = startServer(t, config)
			if before := answerOf(http.Get(url + path)); before.Status == "succeeded" || hashOfJob(t, url+path) != want {
				t.Errorf("%s became %s, want an unfinished job, and then the hash %s", before.text, answerOf(http.Get(url+path)).text, want)
			}
		})
	}
}

// The program of docs/guides/serving.md tunes SmolLM2 with OpenAI's package, and gets the same adapter as carillon train.
func TestPythonTunesWithOpenAIsPackage(t *testing.T) {
	needModules(t, "openai")
	runPython(t, "serving.py", "../..")
}

// OpenAI's package, LangChain, LiteLLM and lm-evaluation-harness work with their defaults.
func TestPythonClientsWorkWithTheirDefaults(t *testing.T) {
	needModules(t, "openai", "langchain_openai", "litellm", "lm_eval")
	runPython(t, "clients.py")
}

func TestADeletedJobLeavesTheCluster(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	c := startCluster(t)
	c.machine("m1", "go:2")
	url, _ := startServer(t, serverConfig{Dir: t.TempDir(), Base: base(t), Hub: c.hubs[0]})
	job := url + createJob(url, spec(t).Datasets[0].Path)
	testtool.Until(t, "a checkpoint", func() bool { return strings.Contains(answerOf(http.Get(job+"/events?limit=1000")).text, " saved") })

	request := must(http.NewRequest(http.MethodDelete, job, nil))
	if deleted := answerOf(http.DefaultClient.Do(request)); deleted.Error != nil {
		t.Fatal(deleted.text)
	}

	user := must(client.Dial(c.hubs[0], nil))
	defer user.Close()
	if jobs := must(user.Jobs(t.Context())); len(jobs) > 0 {
		t.Errorf("the cluster still lists %v", jobs)
	}

	address := must(user.Cluster(t.Context())).Store
	store := must(open.Interactive(t.Context(), address))
	must(0, store.List(t.Context(), "", func(key string) error {
		if strings.HasPrefix(key, "ftjob-") || strings.HasPrefix(key, "shards/") {
			t.Errorf("the store still has %s", key)
		}
		return nil
	}))
}

// The cluster has no machine at first, so the server's jobs stay in the cluster's queue.
func TestTheServerUsesTheClustersQueue(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	c := startCluster(t)
	dir := t.TempDir()
	file := spec(t).Datasets[0].Path
	url, _ := startServer(t, serverConfig{Dir: dir, Base: base(t), Hub: c.hubs[0]})

	var jobs []string
	for _, key := range []string{"ann", "bob", "cy"} {
		url = "http://:" + must(keys.File{Dir: dir}.Create(key, keys.Admin)) + "@" + url[strings.Index(url, "127."):]
		jobs = append(jobs, createJobWith(url, file, `"max_steps": 10, "lanes": 2, "watch": "none"`))
	}
	testtool.Until(t, "three jobs in the cluster", func() bool { return len(c.openJobs()) == 3 })

	must(0, c.user.Update(t.Context(), c.openJobs()[0].ID, ledger.Update{Held: new(true)}))
	testtool.Until(t, "the held job is paused", func() bool { return answerOf(http.Get(url+jobs[0])).Status == "paused" })
	answerOf(http.Post(url+jobs[1]+"/cancel", "", nil))
	testtool.Until(t, "the cancelled job has ended", func() bool { return len(c.openJobs()) == 2 })

	var did []string
	for _, a := range must(c.user.Audit(t.Context())) {
		did = append(did, a.User+" "+a.What)
	}
	if want := []string{"ann submit", "bob submit", "cy submit", c.user.User() + " hold", "cy cancel"}; !slices.Equal(did, want) {
		t.Errorf("the audit log has %q, want %q", did, want)
	}

	// A fitted classifier does not wait for the cluster.
	classes := ""
	for i := range 40 {
		classes += fmt.Sprintf(`{"text": "bell number %d rings", "label": "%c"}`+"\n", i, 'a'+i%2)
	}
	write(t, file, classes)
	hashOfJob(t, url+createJobWith(url, file, `"method": "feature"`))

	for _, path := range []string{"/", "/machines"} {
		r := must(http.Get(url + path))
		if page := must(io.ReadAll(r.Body)); !bytes.Contains(page, []byte("the cluster has no machine")) {
			t.Errorf("%s does not say why the job waits:\n%s", path, page)
		}
		r.Body.Close()
	}

	c.machine("m1", "go")
	answerOf(http.Post(url+jobs[0]+"/resume", "", nil))
	if a, b := hashOfJob(t, url+jobs[0]), hashOfJob(t, url+jobs[2]); a != b {
		t.Errorf("the job that was held has the hash %s, and the other %s", a, b)
	}
}
