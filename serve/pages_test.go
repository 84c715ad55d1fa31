package serve

import (
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"carillon"
	"carillon/job"
	"carillon/run"
)

// shows checks that a page has some texts, and returns it.
func (s *testServer) shows(path string, texts ...string) string {
	s.t.Helper()

	page := s.ok("GET "+path, "").text
	for _, text := range texts {
		if !strings.Contains(page, text) {
			s.t.Errorf("%s lacks %q", path, text)
		}
	}
	return page
}

func TestAFolderOfRunsIsListed(t *testing.T) {
	t.Parallel()

	base := newBase(t)
	finished := trainRun(t, base, classes, "method=feature")
	finished.BaselineAdvice = &run.Advice{Text: "TF-IDF scores better", Command: []string{"compare", finished.Path("r.yaml")}}
	must(0, finished.Save())

	folder := filepath.Dir(finished.Dir)
	stopped := &run.Run{Dir: filepath.Join(folder, "halted")}
	stopped.State = job.Stopped
	stopped.Files.Recipe = finished.Files.Recipe
	must(0, os.CopyFS(stopped.Dir, os.DirFS(finished.Dir)))
	must(0, stopped.Save())
	must(0, os.Mkdir(filepath.Join(folder, "notes"), 0o755))

	s := start(t, carillon.NamedModel{Path: folder})
	s.ok("POST /v1/predict", `{"model": "run", "input": ["it goes up"]}`)
	s.shows("/runs/run", "TF-IDF scores better: <code>carillon compare run/r.yaml</code>")

	saved := must(os.Stat(stopped.Path(run.RecordFile))).ModTime().Format("Jan 2 15:04")
	s.shows("/?q=stopped+data.jsonl", ">halted<", "<td>data.jsonl<", "<td>"+filepath.Base(base.Path)+"<", saved)

	if !strings.Contains(s.log(), "notes") {
		t.Errorf("the operator is not told of the directory that is no run: %s", s.log())
	}

	empty := Config{Listen: "127.0.0.1:0", Dir: t.TempDir(), Models: []carillon.NamedModel{{Path: t.TempDir()}}}
	if _, err := Listen(t.Context(), env, empty); err == nil || !strings.Contains(err.Error(), "contains no runs") {
		t.Errorf("an empty directory gives %v", err)
	}
}

func TestThePagesWorkBehindAPathPrefix(t *testing.T) {
	t.Parallel()

	const prefix = "/user/ann/proxy/8000"
	s := start(t, newBase(t))
	proxy := httptest.NewServer(http.StripPrefix(prefix, httputil.NewSingleHostReverseProxy(must(url.Parse(s.url)))))
	defer proxy.Close()
	s.url = proxy.URL + prefix

	id := s.until(s.create("tiny", classes, `"carillon": {"max_steps": 2}`), "succeeded").string("id")
	file := s.uploaded(classes)
	s.shows("/runs/"+id, ">n1<", ">checkpoints<")

	link := regexp.MustCompile(`(?:href|src|action)="([^"]*)"`)
	known := regexp.MustCompile(`^` + prefix + `/(|page\.js|new|try|machines|files(/.*)?|runs/` + id + `(/report|/download/\w+)?)$`)

	for _, path := range []string{"/", "/new", "/new?file=" + file, "/try", "/machines", "/runs/" + id, "/runs/a%2Fb/report"} {
		response := must(s.client.Get(s.url + path))
		page := must(io.ReadAll(response.Body))
		must(0, response.Body.Close())

		for _, match := range link.FindAllStringSubmatch(string(page), -1) {
			target := must(response.Request.URL.Parse(html.UnescapeString(match[1])))
			if target.Scheme != "data" && !known.MatchString(target.Path) {
				t.Errorf("%s links to %s", path, target)
			}
		}
	}

	// The client follows these redirects, and the proxy knows no path without the prefix.
	if got := s.sendFile("POST /files", "a.jsonl", "fine-tune", classes); got.status != http.StatusOK {
		t.Errorf("an upload ends with status %d", got.status)
	}
	s.ok("POST /files/"+file+"/delete", "")
	s.ok("POST /runs/"+id, "verb=delete")
}
