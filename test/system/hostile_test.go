package system

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"context"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"mime/multipart"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"carillon/job/rng"
)

var hostileFor = flag.Duration("hostile", 0, "how long hostile clients attack a server")

// These are the limits of the attacked server, in bytes.
const (
	jobMemory    = 1 << 30
	jobDisk      = 200 << 20
	serverMemory = 1 << 30
)

// outcomes counts the results of the attacks.
type outcomes struct {
	mu     sync.Mutex
	counts map[string]int
}

// attacker sends hostile requests from one IP address.
type attacker struct {
	t        *testing.T
	ctx      context.Context
	url      string
	dialer   *net.Dialer
	client   *http.Client
	outcomes *outcomes
}

// from returns a copy of the attacker that uses the address 127.0.0.host.
func (a attacker) from(host byte) *attacker {
	a.dialer = &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, host)}}
	a.client = &http.Client{Transport: &http.Transport{DialContext: a.dialer.DialContext}}
	return &a
}

// send sends a request, and counts its status. It returns the body of the response, or "" if the request has failed.
func (a *attacker) send(attack, route, contentType string, body io.Reader) string {
	method, path, _ := strings.Cut(route, " ")
	request, err := http.NewRequestWithContext(a.ctx, method, a.url+path, body)
	if err != nil {
		return ""
	}
	request.Header.Set("Content-Type", contentType)

	r, err := a.client.Do(request)
	if err != nil {
		return ""
	}
	defer r.Body.Close()

	text, _ := io.ReadAll(r.Body)
	a.count(fmt.Sprint(attack, " ", r.StatusCode))
	if r.StatusCode == http.StatusInternalServerError {
		a.t.Errorf("%.80s: status 500: %s", route, text[max(0, len(text)-300):])
	}
	return string(text)
}

func (a *attacker) count(outcome string) {
	a.outcomes.mu.Lock()
	defer a.outcomes.mu.Unlock()
	a.outcomes.counts[outcome]++
}

// hold opens n connections, and writes text to each. If trickles is set, it then writes one byte a second. It never reads.
func (a *attacker) hold(n int, text string, trickles bool) {
	var all []net.Conn
	for range n {
		if c, err := a.dialer.DialContext(a.ctx, "tcp", strings.TrimPrefix(a.url, "http://")); err == nil {
			defer c.Close()
			_ = c.SetDeadline(time.Now().Add(30 * time.Second))
			_, _ = io.WriteString(c, text)
			all = append(all, c)
			a.count("connection held")
		}
	}

	tick := time.Tick(time.Second)
	for i := 0; i < 25 && a.ctx.Err() == nil; i++ {
		<-tick
		for _, c := range all {
			if trickles {
				_, _ = io.WriteString(c, " ")
			}
		}
	}
}

func rawPost(path string, length int, body string) string {
	return fmt.Sprintf("POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", path, length, body)
}

var idPattern = regexp.MustCompile(`"id":"(.*?)"`)

// idIn returns the first id in a response, or "none".
func idIn(text string) string {
	match := idPattern.FindStringSubmatch(text)
	if match == nil {
		return "none"
	}
	return match[1]
}

func (a *attacker) upload(name string, content []byte) (id string) {
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	must(must(form.CreateFormFile("file", name)).Write(content))
	must(0, form.WriteField("purpose", "fine-tune"))
	must(0, form.Close())
	return idIn(a.send("upload", "POST /v1/files", form.FormDataContentType(), &body))
}

// trainOnBomb uploads a file, previews it and trains on it. It deletes the file and the job when the job has ended.
func (a *attacker) trainOnBomb(name string, content []byte) {
	file := a.upload(name, content)
	a.send(name, "GET /new?file="+file, "", nil)
	request := fmt.Sprintf(`{"model": "tiny", "training_file": %q, "carillon": {"max_steps": 2}}`, file)
	job := "/v1/fine_tuning/jobs/" + idIn(a.send(name, "POST /v1/fine_tuning/jobs", "", strings.NewReader(request)))

	tick := time.Tick(time.Second)
	for i := 0; i < 60 && a.ctx.Err() == nil; i++ {
		<-tick
		if _, message, failed := strings.Cut(a.send(name, "GET "+job, "", nil), `"error":{`); failed {
			if !strings.Contains(message, `"invalid_input"`) {
				a.t.Errorf("%s: %.300s; want invalid_input", name, message)
			}
			a.count(name + " has failed")
			break
		}
	}

	a.send(name, "DELETE "+job, "", nil)
	a.send(name, "DELETE /v1/files/"+file, "", nil)
}

// bombs returns small files that expand to gigabytes. The Parquet file has 4,000 rows that share a text of 1 MB.
func bombs() map[string][]byte {
	repeat := func(w io.Writer, text string, megabytes int) {
		part := strings.Repeat(text, 1<<20/len(text))
		for range megabytes {
			must(io.WriteString(w, part))
		}
	}

	var zipped, sheet bytes.Buffer
	gz := gzip.NewWriter(&zipped)
	repeat(gz, "a", 100)
	must(0, gz.Close())

	archive := zip.NewWriter(&sheet)
	repeat(must(archive.Create("xl/worksheets/sheet1.xml")), "<row><c><v>1</v></c></row>", 1000)
	must(0, archive.Close())

	return map[string][]byte{
		"bomb.csv.gz":  bytes.Repeat(zipped.Bytes(), 40),
		"bomb.xlsx":    sheet.Bytes(),
		"columns.csv":  bytes.Repeat([]byte(","), 30e6),
		"bomb.parquet": must(os.ReadFile("testdata/bomb.parquet")),
	}
}

// fuzzedRoutes has a valid body for each route, which fuzz damages. FILE and JOB stand for ids.
var fuzzedRoutes = [][2]string{
	{"POST /v1/chat/completions", `{"model": "tiny", "n": 2, "logprobs": true, "top_logprobs": 3, "stream": false, "max_tokens": 3, ` +
		`"tools": [], "messages": [{"role": "user", "content": [{"type": "text", "text": "a"}], "tool_calls": []}]}`},
	{"POST /v1/completions", `{"model": "tiny", "prompt": [[1, 2]], "echo": true, "logprobs": 1, "max_tokens": 3, "temperature": 1}`},
	{"POST /v1/responses", `{"model": "tiny", "input": [{"role": "user", "content": "a"}], "stream": true, "max_output_tokens": 3}`},
	{"POST /v1/embeddings", `{"model": "tiny", "input": ["a", "b"], "encoding_format": "base64"}`},
	{"POST /v1/predict", `{"model": "tiny", "input": [{"text": "a"}]}`},
	{"POST /v1/fine_tuning/jobs", `{"model": "tiny", "training_file": "FILE", "carillon": {"max_steps": 1, "lora": {"r": 2}, "lanes": 1}}`},
	{"POST /new", "file=FILE&model=tiny&epochs=1&role=input&column=a&fix=lanes%3D1&keys=a:+%26a+[x,x]%0Ab:+%26b+[*a,*a]%0Ac:+[*b,*b]"},
	{"POST /try", "model=tiny&text=a&system=b"}, {"POST /runs/JOB", "verb=pause"}, {"POST /files", "--x"}, {"POST /v1/files", "--x"},
	{"GET /v1/models"}, {"GET /v1/models/tiny"}, {"DELETE /v1/models/ft:tiny"}, {"GET /v1/files?limit=2&after=FILE"},
	{"GET /v1/files/FILE/content"}, {"DELETE /v1/files/x"}, {"POST /files/x/delete"}, {"GET /v1/fine_tuning/jobs?metadata[a]=b"},
	{"GET /v1/fine_tuning/jobs/JOB"}, {"GET /v1/fine_tuning/jobs/JOB/events?order=asc"}, {"GET /v1/fine_tuning/jobs/JOB/checkpoints"},
	{"GET /v1/fine_tuning/jobs/JOB/download/model"}, {"POST /v1/fine_tuning/jobs/JOB/pause"}, {"POST /v1/fine_tuning/jobs/JOB/resume"},
	{"POST /v1/fine_tuning/jobs/JOB/cancel"}, {"DELETE /v1/fine_tuning/jobs/JOB"}, {"GET /?q=a&sort=Score&reverse"}, {"GET /runs/JOB"},
	{"GET /runs/JOB/report"}, {"GET /runs/JOB/download/adapter"}, {"GET /new?file=x"}, {"GET /try"},
	{"GET /v1/files/FILE"}, {"GET /machines"}, {"GET /page.js"}, {"GET /health"}, {"GET /metrics"},
}

var fuzzedValue = regexp.MustCompile(`"[^"]*"|\d+|true|false|\[\]|=[^&]*`)

// fuzz sends each route once, with one value replaced.
func (a *attacker) fuzz(round uint64, file string) {
	values := strings.Fields(`null -1 0 1e400 1e-320 99999999999 "" "\ud800" [] [[]] {} [null] true =%ff ` + "\x00")
	jobID := "none"

	for i, route := range fuzzedRoutes {
		key := rng.NewKey(round, rng.ForSampling, uint64(i))
		text := route[0] + "\n" + route[1]
		text = strings.NewReplacer("FILE", file, "JOB", jobID).Replace(text)
		if spans := fuzzedValue.FindAllStringIndex(text, -1); spans != nil && key.Uint32(0)%8 > 0 {
			span := spans[int(key.Uint32(1))%len(spans)]
			text = text[:span[0]] + values[int(key.Uint32(2))%len(values)] + text[span[1]:]
		}

		path, body, _ := strings.Cut(text, "\n")
		response := a.send("fuzz", path, "application/x-www-form-urlencoded", strings.NewReader(body))

		// The id is taken only from this route, because a list also has the jobs of other attacks.
		if path == "POST /v1/fine_tuning/jobs" {
			jobID = idIn(response)
		}
	}
}

func TestHostileClients(t *testing.T) {
	if *hostileFor == 0 {
		t.Skip("run make e2e SUITE=hostile")
	}

	dir := t.TempDir()
	files := bombs()
	url, _ := startServer(t, serverConfig{Dir: dir, Base: must(filepath.Abs("../../demo/base")), Memory: jobMemory, Disk: jobDisk})

	ask := func() (string, time.Duration) {
		began := time.Now()
		r := answerOf(http.Post(url+"/v1/completions", "", strings.NewReader(`{"model": "tiny", "prompt": "The bell", "max_tokens": 20}`)))
		choices, _, _ := strings.Cut(r.text, `"created"`)
		return choices, time.Since(began)
	}
	want, _ := ask()

	ctx, stop := context.WithTimeout(t.Context(), *hostileFor)
	defer stop()
	a := attacker{t: t, ctx: ctx, url: url, outcomes: &outcomes{counts: map[string]int{}}}.from(2)
	fuzzer := a.from(3) // With its own address, the fuzzer does not wait behind the long requests.

	// These two need their responses, and the server evicts connections from the address that has the most.
	bomber := a.from(4)
	sender := a.from(5)

	file := a.upload("good.jsonl", must(os.ReadFile(spec(t).Datasets[0].Path)))
	long := `{"model": "tiny", "prompt": "a", "n": 256, "temperature": 2, "logprobs": 20, "stream": true}`
	round := uint64(0)
	attacks := []func(){
		func() { a.hold(600, "", false) },
		func() { a.hold(100, "GET / HTTP/1.1\r\nHost: localhost\r\nX: ", true) },
		func() { a.hold(40, rawPost("/v1/fine_tuning/jobs", 1000, "{"), true) },
		func() { a.hold(6, rawPost("/v1/completions", len(long), long), false) },
		func() { a.hold(5, "\x16\x03\x01\xff\r\n\r\n", true) },
		func() { a.send("long", "POST /v1/completions", "", strings.NewReader(long)) },
		func() { sender.send("huge", "POST /v1/predict", "", bytes.NewReader(files["columns.csv"])) },
		func() {
			round++
			fuzzer.fuzz(round, file)
		},
		func() {
			for name, content := range files {
				bomber.trainOnBomb(name, content)
			}
		},
	}

	var all sync.WaitGroup
	for _, attack := range attacks {
		all.Go(func() {
			for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
				attack()
			}
		})
	}

	var times []time.Duration
	var memory, disk int64
	for tick := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-tick {
		got, took := ask()
		if got != want {
			t.Errorf("the honest client got %s, want %s", got, want)
		}
		times = append(times, took)
		memory = max(memory, residentBytes(url))
		disk = max(disk, sizeOf(dir))
	}
	all.Wait()

	slices.Sort(times)
	slow := times[len(times)*95/100]
	t.Logf("%d honest answers: median %v, 95 %% within %v, slowest %v", len(times), times[len(times)/2], slow, times[len(times)-1])
	t.Logf("the server had at most %d MB of memory and %d MB of files; hostile requests: %v", memory>>20, disk>>20, a.outcomes.counts)
	// The uploads, a job and a preview may each take jobDisk.
	if slow > 5*time.Second || memory > serverMemory || disk > 3*jobDisk {
		t.Error("the server has exceeded a limit")
	}

	wanted := []string{"connection held", "huge 413", "fuzz 200", "fuzz 400"}
	// In a short attack, the bombs may still be queued behind the fuzzer's jobs.
	if *hostileFor >= 5*time.Minute {
		for name := range files {
			wanted = append(wanted, name+" has failed")
		}
	}
	for _, outcome := range wanted {
		if a.outcomes.counts[outcome] == 0 {
			t.Errorf("no attack had the outcome %q", outcome)
		}
	}
}

func residentBytes(url string) int64 {
	r := must(http.Get(url + "/metrics"))
	defer r.Body.Close()
	text := regexp.MustCompile(`(?m)^process_resident_memory_bytes (.*)`).FindSubmatch(must(io.ReadAll(r.Body)))[1]
	return int64(must(strconv.ParseFloat(string(text), 64)))
}

func sizeOf(dir string) (size int64) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		if info, err := os.Lstat(path); err == nil {
			size += info.Size()
		}
		return nil
	})
	return size
}
