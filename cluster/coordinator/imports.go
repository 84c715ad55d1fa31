package coordinator

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"carillon/checkpoint/upload"
	"carillon/cluster/api"
	"carillon/cluster/wire"
	"carillon/internal/hub"
	"carillon/objstore"
)

const (
	// maxImports is how many files are copied at a time. Each takes 64 MiB of memory.
	maxImports = 4
	// importResultTime is how long the result of an import waits for the next request.
	importResultTime = time.Minute
)

// importer copies the files of base models from the Hugging Face Hub into the store. It remembers nothing that matters: if the leader
// changes, the submitter's next request starts the file again.
type importer struct {
	store objstore.Store
	hub   hub.Client // without the coordinator's own token, which is not its users' to use

	ctx     context.Context // ends with close
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex // guards imports, and their fields
	imports map[importKey]*fileImport
}

// importKey identifies equal requests without keeping their token.
type importKey struct {
	file  hub.WeightFile
	token [sha256.Size]byte
}

type fileImport struct {
	status api.ImportStatus
	ended  time.Time // zero while it runs
}

func newImporter(store objstore.Store) *importer {
	im := &importer{store: store, hub: hub.New(io.Discard), imports: map[importKey]*fileImport{}}
	im.hub.Token = ""
	im.ctx, im.cancel = context.WithCancel(context.Background())
	return im
}

// importFile answers VerbImport, if this coordinator is the leader.
func (c *Coordinator) importFile(r api.ImportRequest) (api.ImportStatus, error) {
	if c.ledger.Term() == 0 {
		return api.ImportStatus{}, wire.ErrNotLeader
	}
	if err := r.File.Check(); err != nil {
		return api.ImportStatus{}, err
	}
	return c.importer.poll(r), nil
}

// poll returns the status of an import. It starts the import unless that is known, or too many are running.
func (im *importer) poll(r api.ImportRequest) api.ImportStatus {
	im.mu.Lock()
	defer im.mu.Unlock()

	running := 0
	for key, other := range im.imports {
		if other.ended.IsZero() {
			running++
		} else if time.Since(other.ended) > importResultTime {
			delete(im.imports, key)
		}
	}

	key := importKey{file: r.File, token: sha256.Sum256([]byte(r.Token))}
	if known := im.imports[key]; known != nil {
		if !known.ended.IsZero() {
			delete(im.imports, key)
		}
		return known.status
	}

	if running < maxImports && im.ctx.Err() == nil {
		started := &fileImport{}
		im.imports[key] = started
		im.running.Go(func() { im.run(r, started) })
	}
	return api.ImportStatus{}
}

// run copies a file, and records its progress in state.
func (im *importer) run(r api.ImportRequest, state *fileImport) {
	client := im.hub
	if r.Endpoint == client.Endpoint {
		client.Token = r.Token
	}

	progress := func(done int64) {
		im.mu.Lock()
		defer im.mu.Unlock()
		state.status.Bytes = done
	}

	// Two submitters may have waited for the file, and only the first is told that it has arrived.
	isImported, err := upload.IsImported(im.ctx, im.store, r.File)
	if err == nil && !isImported {
		err = client.Stream(im.ctx, r.File, 0, r.File.Size, func(content io.Reader) error {
			return upload.Import(im.ctx, im.store, r.File, content, progress)
		})
	}
	if errors.Is(err, hub.ErrNeedsToken) && r.Token != client.Token {
		err = fmt.Errorf("your token is for %s, but the coordinator's HF_ENDPOINT is %s", r.Endpoint, client.Endpoint)
	}

	im.mu.Lock()
	defer im.mu.Unlock()

	// A coordinator that shuts down reports no failure, so that the submitter asks its successor.
	if im.ctx.Err() != nil {
		return
	}

	state.ended = time.Now()
	state.status.Done = err == nil
	if err != nil {
		state.status.Error = err.Error()
		state.status.NeedsToken = errors.Is(err, hub.ErrNeedsToken) && r.Token == ""
	}
}

// close ends all imports. No request may be answered afterwards.
func (im *importer) close() {
	im.cancel()
	im.running.Wait()
}
