// Package hubtest is a server with the protocol of the Hugging Face Hub, for tests. Python's huggingface_hub reads from
// it and writes to it, too.
package hubtest

import (
	"bufio"
	"bytes"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// Token is the access token that the server accepts for reading gated repositories, and for writing.
const Token = "hf_test"

// lfsSize is the smallest size of a file that is stored in git LFS.
const lfsSize = 1000

// partSize is the size of the parts in which large files are sent.
const partSize = 5000

// Server is a fake Hugging Face Hub. Repositories are named as in its URLs: USER/NAME, or datasets/USER/NAME.
type Server struct {
	*httptest.Server
	Gated map[string]bool // repositories that need Token

	mu           sync.Mutex
	requestHook  http.HandlerFunc // hook for all requests, or nil
	downloadHook http.HandlerFunc // hook for file downloads, or nil
	repos        map[string]map[string][]byte
	private      map[string]bool
	objects      map[string][]byte // large files that were sent, by their SHA-256
	parts        map[string][][]byte
	requests     []string
}

// Start starts a server. For the duration of the test, it points HF_ENDPOINT to the server, and HF_HOME to an empty
// directory.
func Start(t *testing.T) *Server {
	t.Helper()

	s := &Server{
		Gated:   map[string]bool{},
		repos:   map[string]map[string][]byte{},
		private: map[string]bool{},
		objects: map[string][]byte{},
		parts:   map[string][][]byte{},
	}
	s.Server = httptest.NewServer(http.HandlerFunc(s.handle))
	t.Cleanup(s.Close)

	t.Setenv("HF_ENDPOINT", s.URL)
	t.Setenv("HF_HOME", t.TempDir())
	for _, name := range []string{
		"HF_HUB_CACHE", "HUGGINGFACE_HUB_CACHE", "HF_TOKEN", "HF_TOKEN_PATH",
		"HF_HUB_OFFLINE", "TRANSFORMERS_OFFLINE", "HF_DATASETS_OFFLINE", "HF_HUB_DISABLE_SYMLINKS",
	} {
		t.Setenv(name, "") // This only makes the test restore the variable when it ends.
		os.Unsetenv(name)
	}
	return s
}

// Add adds files to a repository.
func (s *Server) Add(repo string, files map[string][]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.repos[repo] == nil {
		s.repos[repo] = map[string][]byte{}
	}
	maps.Copy(s.repos[repo], files)
}

// AddBranch gives a repository another branch than main, with these files.
func (s *Server) AddBranch(repo, branch string, files map[string][]byte) {
	s.Add(repo+"@"+branch, files)
	s.Add(repo+"@"+commit(files), files)
}

// SetPrivate sets the visibility that the hub reports for a repository. Repositories are public by default.
func (s *Server) SetPrivate(repo string, private bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.private[repo] = private
}

func (s *Server) isPrivate(repo string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.private[repo]
}

// Files returns the files of a repository.
func (s *Server) Files(repo string) map[string][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.repos[repo])
}

// Commit returns the hash of a repository's newest commit.
func (s *Server) Commit(repo string) string { return commit(s.Files(repo)) }

// Requests returns the requests since the last call, as METHOD PATH.
func (s *Server) Requests() []string {
	s.mu.Lock()
	defer s.mu.Unlock()

	all := s.requests
	s.requests = nil
	return all
}

// Answer passes each request to f first. If f writes nothing, the server responds as usual. A nil f removes the hook.
func (s *Server) Answer(f http.HandlerFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requestHook = f
}

// AnswerFiles installs a hook like Answer, but only for file downloads. The ETag and commit headers are already set
// when f is called.
func (s *Server) AnswerFiles(f http.HandlerFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.downloadHook = f
}

// runHook calls f unless it is nil, and reports whether f has written a response.
func runHook(f http.HandlerFunc, w http.ResponseWriter, r *http.Request) (responded bool) {
	if f == nil {
		return false
	}

	recorder := &writeRecorder{ResponseWriter: w}
	f(recorder, r)
	return recorder.wrote
}

// commit derives a commit hash from a repository's files.
func commit(files map[string][]byte) string {
	h := sha1.New()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		fmt.Fprintf(h, "%s %s\n", name, oid(files[name]))
	}
	return hex.EncodeToString(h.Sum(nil))
}

// oid is git's hash of a file.
func oid(content []byte) string {
	h := sha1.Sum(append(fmt.Appendf(nil, "blob %d\x00", len(content)), content...))
	return hex.EncodeToString(h[:])
}

func sum(content []byte) string {
	h := sha256.Sum256(content)
	return hex.EncodeToString(h[:])
}

func refuse(w http.ResponseWriter, status int, code, text string) {
	w.Header().Set("X-Error-Code", code)
	w.Header().Set("X-Error-Message", text)
	http.Error(w, text, status)
}

func answer(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v)
}

func (s *Server) handle(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	s.requests = append(s.requests, r.Method+" "+r.URL.Path)
	hook := s.requestHook
	s.mu.Unlock()

	if runHook(hook, w, r) {
		return
	}

	path := strings.TrimPrefix(r.URL.Path, "/")
	api, isAPI := strings.CutPrefix(path, "api/")
	switch {
	case strings.HasPrefix(path, "lfs/"):
		s.receive(w, r, strings.Split(path, "/"))
	case api == "repos/create":
		s.create(w, r)
	case isAPI:
		s.api(w, r, strings.TrimPrefix(api, "models/"))
	case strings.HasSuffix(path, ".git/info/lfs/objects/batch"):
		s.batch(w, r)
	default:
		repo, rest, _ := strings.Cut(path, "/resolve/")
		revision, name, _ := strings.Cut(rest, "/")
		if s.Files(repo+"@"+revision) != nil {
			repo += "@" + revision
		}
		s.file(w, r, repo, name)
	}
}

// find returns a repository's files. If the repository is missing or access is denied, it writes an error response,
// and returns nil.
func (s *Server) find(w http.ResponseWriter, r *http.Request, repo string) map[string][]byte {
	files := s.Files(repo)
	switch {
	case files == nil:
		refuse(w, http.StatusUnauthorized, "RepoNotFound", "Repository not found")
		return nil
	case s.Gated[repo] && r.Header.Get("Authorization") != "Bearer "+Token:
		refuse(w, http.StatusForbidden, "GatedRepo", "Access to this repository is restricted")
		return nil
	}
	return files
}

// api handles a path of the form REPO or REPO/VERB/REVISION.
func (s *Server) api(w http.ResponseWriter, r *http.Request, path string) {
	parts := strings.Split(path, "/")
	repoParts := 2 // USER/NAME
	if parts[0] == "datasets" {
		repoParts = 3
	}
	repo := strings.Join(parts[:min(repoParts, len(parts))], "/")

	verb := "revision"
	revision := "main"
	if len(parts) > repoParts {
		verb = parts[repoParts]
		revision = strings.Join(parts[repoParts+1:], "/")
	}

	files := s.find(w, r, repo)
	if files == nil {
		return
	}
	isUpload := verb == "preupload" || verb == "commit"
	if branch := s.Files(repo + "@" + revision); branch != nil {
		files = branch
	} else if !isUpload && revision != "main" && revision != commit(files) {
		refuse(w, http.StatusNotFound, "RevisionNotFound", "Invalid rev id")
		return
	}

	switch verb {
	case "revision":
		var siblings []map[string]string
		for _, name := range slices.Sorted(maps.Keys(files)) {
			siblings = append(siblings, map[string]string{"rfilename": name})
		}
		answer(w, map[string]any{
			"id":        repo,
			"sha":       commit(files),
			"siblings":  siblings,
			"private":   s.isPrivate(repo),
			"downloads": 0,
			"tags":      []string{},
		})
	case "tree":
		s.tree(w, r, files)
	case "preupload":
		preupload(w, r)
	case "commit":
		s.commit(w, r, repo)
	}
}

// tree lists a repository's files, three on each page.
func (s *Server) tree(w http.ResponseWriter, r *http.Request, files map[string][]byte) {
	const page = 3
	names := slices.Sorted(maps.Keys(files))
	if start := slices.Index(names, r.URL.Query().Get("cursor")); start >= 0 {
		names = names[start:]
	}
	if len(names) > page {
		next := *r.URL
		next.RawQuery = "recursive=true&cursor=" + names[page]
		w.Header().Set("Link", fmt.Sprintf(`<%s%s>; rel="next"`, s.URL, next.String()))
		names = names[:page]
	}

	all := []map[string]any{}
	for _, name := range names {
		f := map[string]any{"type": "file", "path": name, "size": len(files[name]), "oid": oid(files[name])}
		if len(files[name]) >= lfsSize {
			f["lfs"] = map[string]any{"oid": sum(files[name]), "size": len(files[name]), "pointerSize": 130}
		}
		all = append(all, f)
	}
	answer(w, all)
}

// writeRecorder records whether a handler has written anything.
type writeRecorder struct {
	http.ResponseWriter
	wrote bool
}

func (w *writeRecorder) Write(p []byte) (int, error) {
	w.wrote = true
	return w.ResponseWriter.Write(p)
}

func (w *writeRecorder) WriteHeader(code int) {
	w.wrote = true
	w.ResponseWriter.WriteHeader(code)
}

func (w *writeRecorder) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (s *Server) file(w http.ResponseWriter, r *http.Request, repo, name string) {
	files := s.find(w, r, repo)
	if files == nil {
		return
	}
	content, ok := files[name]
	if !ok {
		refuse(w, http.StatusNotFound, "EntryNotFound", "Entry not found")
		return
	}

	tag := oid(content)
	if len(content) >= lfsSize {
		tag = sum(content)
	}
	w.Header().Set("ETag", `"`+tag+`"`)
	w.Header().Set("X-Repo-Commit", commit(files))

	if r.Method == http.MethodGet {
		s.mu.Lock()
		hook := s.downloadHook
		s.mu.Unlock()

		if runHook(hook, w, r) {
			return
		}
	}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
}

func (s *Server) create(w http.ResponseWriter, r *http.Request) {
	var want struct {
		Name, Organization, Type string
		Private                  bool
	}
	err := json.NewDecoder(r.Body).Decode(&want)
	if err != nil || r.Header.Get("Authorization") != "Bearer "+Token {
		refuse(w, http.StatusUnauthorized, "", "Invalid credentials")
		return
	}

	repo := want.Organization + "/" + want.Name
	if s.Files(repo) != nil {
		http.Error(w, "You already created this model repo", http.StatusConflict)
		return
	}

	s.Add(repo, nil)
	s.SetPrivate(repo, want.Private)
	answer(w, map[string]string{"url": s.URL + "/" + repo, "name": repo})
}

func preupload(w http.ResponseWriter, r *http.Request) {
	var want struct {
		Files []struct {
			Path string
			Size int
		}
	}
	_ = json.NewDecoder(r.Body).Decode(&want)

	var files []map[string]any
	for _, f := range want.Files {
		mode := "regular"
		if f.Size >= lfsSize {
			mode = "lfs"
		}
		files = append(files, map[string]any{"path": f.Path, "uploadMode": mode, "shouldIgnore": false})
	}
	answer(w, map[string]any{"files": files})
}

// batch implements the batch API of git LFS. It returns an upload URL for each file that the server lacks. For a file
// larger than partSize, it also returns one URL for each part of a multipart upload.
func (s *Server) batch(w http.ResponseWriter, r *http.Request) {
	var want struct {
		Objects []struct {
			OID  string `json:"oid"`
			Size int    `json:"size"`
		} `json:"objects"`
	}
	_ = json.NewDecoder(r.Body).Decode(&want)

	s.mu.Lock()
	defer s.mu.Unlock()

	var objects []map[string]any
	for _, o := range want.Objects {
		object := map[string]any{"oid": o.OID, "size": o.Size}
		if s.objects[o.OID] == nil {
			header := map[string]string{}
			if o.Size > partSize {
				header["chunk_size"] = fmt.Sprint(partSize)
				for i := range (o.Size + partSize - 1) / partSize {
					header[fmt.Sprintf("%05d", i+1)] = fmt.Sprintf("%s/lfs/%s/%d", s.URL, o.OID, i)
				}
			}
			object["actions"] = map[string]any{
				"upload": map[string]any{"href": s.URL + "/lfs/" + o.OID, "header": header},
				"verify": map[string]any{"href": s.URL + "/lfs/" + o.OID + "/verify"},
			}
		}
		objects = append(objects, object)
	}

	w.Header().Set("Content-Type", "application/vnd.git-lfs+json")
	_ = json.NewEncoder(w).Encode(map[string]any{"transfer": "basic", "objects": objects})
}

// receive handles the requests of an LFS upload:
//
//	PUT  lfs/OID/N       uploads part N
//	PUT  lfs/OID         uploads a whole file
//	POST lfs/OID         joins the parts
//	POST lfs/OID/verify  only checks the hash
func (s *Server) receive(w http.ResponseWriter, r *http.Request, path []string) {
	body, _ := io.ReadAll(r.Body)

	s.mu.Lock()
	defer s.mu.Unlock()

	id := path[1]
	isPart := r.Method == http.MethodPut && len(path) == 3
	if isPart {
		s.parts[id] = append(s.parts[id], body)
		w.Header().Set("ETag", `"`+sum(body)+`"`)
		return
	}

	switch {
	case r.Method == http.MethodPut:
		s.objects[id] = body
	case len(path) == 2:
		s.objects[id] = bytes.Join(s.parts[id], nil)
	}

	if sum(s.objects[id]) != id {
		http.Error(w, "another file has come", http.StatusBadRequest)
	}
}

func (s *Server) commit(w http.ResponseWriter, r *http.Request, repo string) {
	files := map[string][]byte{}
	lines := bufio.NewScanner(r.Body)
	lines.Buffer(nil, 1<<24)
	for lines.Scan() {
		var line struct {
			Key   string
			Value struct{ Path, Content, OID string }
		}
		if err := json.Unmarshal(lines.Bytes(), &line); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}

		switch line.Key {
		case "file":
			files[line.Value.Path], _ = base64.StdEncoding.DecodeString(line.Value.Content)
		case "lfsFile":
			s.mu.Lock()
			files[line.Value.Path] = s.objects[line.Value.OID]
			s.mu.Unlock()
		}
	}

	s.Add(repo, files)
	answer(w, map[string]any{
		"success":   true,
		"commitOid": commit(s.Files(repo)),
		"commitUrl": s.URL + "/" + repo + "/commit/" + commit(s.Files(repo)),
	})
}
