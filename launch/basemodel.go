package launch

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"carillon/checkpoint/upload"
	"carillon/cluster/api"
	"carillon/internal/hub"
	"carillon/internal/wait"
	"carillon/model"
)

// importer is a cluster that can copy files from the Hugging Face Hub into its store.
type importer interface {
	Import(context.Context, api.ImportRequest) (api.ImportStatus, error)
}

// errImport is wrapped by the error if a cluster has answered that it cannot fetch a file.
var errImport = errors.New("the cluster cannot fetch the base model")

// putModel gets the base model into the store, and returns the hash under which it is there. The cluster fetches weights from the Hub
// itself if it can. All else is uploaded from this machine.
func (t *training) putModel(ctx context.Context, cluster importer) (hash string, err error) {
	if err := hub.Restore(ctx, t.spec.BaseModel); err != nil {
		return "", err
	}

	names, err := model.Files(t.spec.BaseModel, model.SettingsOf(t.spec).Options())
	if err != nil {
		return "", err
	}

	var fromHub []hub.WeightFile
	if client := t.env.Hub(); !client.Offline {
		fromHub = client.WeightFiles(t.spec.BaseModel, names)
	}

	dir := t.spec.BaseModel
	err = t.importFiles(ctx, cluster, fromHub)
	if errors.Is(err, errImport) {
		t.env.Note(err.Error() + "; its weights are uploaded from this machine instead")
		fromHub = nil
		err = nil
	}
	if err != nil {
		return "", err
	}
	if fromHub == nil {
		if err := t.env.Locate(ctx, &dir); err != nil {
			return "", err
		}
		t.uploadedFrom = dir
	}

	m, err := upload.Read(ctx, t.store, dir, names, fromHub)
	if err != nil {
		return "", err
	}
	if err := t.holder.Hold(ctx, m.Keys()...); err != nil {
		return "", err
	}

	// The keys of the pieces were not known before the import, so a prune of the store may have removed some.
	if err := t.importFiles(ctx, cluster, fromHub); err != nil {
		return "", err
	}

	err = m.Put(ctx, t.store, func(done, total int64) {
		t.env.Progress("uploading the base model, MB", int(done/1e6), int(total/1e6))
	})
	return m.Hash(), err
}

// importFiles waits until the cluster has copied those files into the store that it lacks.
func (t *training) importFiles(ctx context.Context, cluster importer, files []hub.WeightFile) error {
	const parallel = 4

	var total int64
	for _, f := range files {
		total += f.Size
	}

	var mu sync.Mutex // guards done, and the calls of Progress
	done := make([]int64, len(files))
	report := func(file int, bytes int64) {
		mu.Lock()
		defer mu.Unlock()

		done[file] = bytes
		var sum int64
		for _, n := range done {
			sum += n
		}
		t.env.Progress("the cluster fetches the base model, MB", int(sum/1e6), int(total/1e6))
	}

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for i, f := range files {
		g.Go(func() error {
			isImported, err := upload.IsImported(ctx, t.store, f)
			if err != nil {
				return err
			}
			if isImported {
				mu.Lock()
				defer mu.Unlock()
				done[i] = f.Size
				return nil
			}
			return importFile(ctx, cluster, t.env.Hub(), f, func(bytes int64) { report(i, bytes) })
		})
	}
	return g.Wait()
}

// importFile waits for the import of a file. It sends the user's token only after the Hub has refused the file without one.
func importFile(ctx context.Context, cluster importer, client hub.Client, f hub.WeightFile, progress func(bytes int64)) error {
	const interval = 250 * time.Millisecond

	request := api.ImportRequest{File: f}
	for {
		s, err := cluster.Import(ctx, request)
		if err != nil {
			return fmt.Errorf("ask the cluster to fetch the base model: %w", err)
		}
		progress(s.Bytes)

		switch {
		case s.Done:
			return nil
		case s.NeedsToken && client.Token != "":
			request.Token = client.Token
			request.Endpoint = client.Endpoint
		case s.Error != "":
			return fmt.Errorf("%w: %s: %s", errImport, f.Name, s.Error)
		}

		if !wait.Sleep(ctx, interval, nil) {
			return context.Cause(ctx)
		}
	}
}
