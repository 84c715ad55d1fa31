// Package jobs keeps a server's uploaded files, and runs its fine-tuning jobs.
//
// A FileStore keeps the uploads. A Queue turns each Request into an ordinary recipe, and keeps the records and
// events of the jobs. A Worker trains the jobs in turn, each in a child process with limits, or submits them to a
// cluster, which then decides their order. Results serves what the jobs have produced.
//
// Each file and each job is a directory, whose record is written before the client gets a response. A request names
// files and models by their ids, never by a path.
//
// A job that was running when the server ended resumes from its newest checkpoint after the next start, and gives
// the same bits. So does a job whose process has crashed, but it fails after three starts without a new checkpoint.
// Jobs wait while the disk is full.
package jobs

import (
	"os"
	"time"

	"carillon"
	"carillon/cluster/client"
	"carillon/run"
	"carillon/serve/internal/quota"
	"carillon/serve/models"
)

// Config says where jobs are kept and trained.
type Config struct {
	Dir     string // an absolute path
	Env     carillon.Env
	Models  *models.Catalog
	Cluster *client.Client // nil if jobs are trained on this machine

	JobMemory      int64 // bytes of memory for one job
	JobDisk        int64 // bytes of disk space for one job
	UploadDisk     int64 // bytes of disk space for all uploads
	PreviewTimeout time.Duration
}

// Service holds the parts of a server that deal with fine-tuning.
type Service struct {
	Config
	Files    *FileStore
	Queue    *Queue
	Worker   *Worker
	Results  *Results
	Redactor Redactor
}

// Open reads the files and jobs in the server's directory, and offers the models of the jobs that have finished.
func Open(c Config) (*Service, error) {
	// The redactor is made first, while the catalog has only the operator's models.
	redactor := newRedactor(c)

	if err := os.RemoveAll(c.scratchDir()); err != nil {
		return nil, err
	}
	files, err := openFileStore(c)
	if err != nil {
		return nil, err
	}

	scratch := &scratchSpace{config: c, files: files, helpers: quota.NewSlots("previews and merges", maxHelpers)}
	queue := &Queue{config: c, redactor: redactor, files: files, scratch: scratch, wake: make(chan struct{}, 1)}
	if err := queue.load(); err != nil {
		return nil, err
	}

	if c.Cluster != nil && c.Cluster.For("key").User() != "key" {
		c.Env.Emit(run.Warning{Text: "the cluster takes all keys for one owner; issue a certificate with the role server"})
	}

	results := &Results{
		config:    c,
		redactor:  redactor,
		files:     files,
		queue:     queue,
		scratch:   scratch,
		downloads: quota.NewSlots("downloads", maxDownloads),
	}
	c.Models.Missing = results.checkpointModel

	return &Service{
		Config:   c,
		Files:    files,
		Queue:    queue,
		Worker:   &Worker{config: c, redactor: redactor, queue: queue, results: results, scratch: scratch},
		Results:  results,
		Redactor: redactor,
	}, nil
}
