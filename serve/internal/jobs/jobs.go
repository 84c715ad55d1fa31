// Package jobs keeps a server's uploaded files, and runs its fine-tuning jobs.
//
// A FileStore keeps the uploads. A Queue turns each Request into an ordinary recipe, and keeps the records and
// events of the jobs. A Worker trains the jobs in turn, each in a child process with limits, or submits them to a
// cluster, which then decides their order. Results serves what the jobs have produced.
//
// Each file and each job has a directory with a record (record.json), which is written before the client gets a
// response. A request names files and models by their ids, never by a path.
//
// If the server ends, or a job's process crashes, the job resumes from its newest checkpoint, and its result has the
// same bits as without the interruption. A job fails after three starts without a new checkpoint. Jobs wait while the
// disk is full.
package jobs

import (
	"os"
	"time"

	"carillon"
	"carillon/cluster/client"
	"carillon/run"
	"carillon/serve/internal/models"
	"carillon/serve/internal/quota"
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

// Open reads the files and jobs in the server's directory, and adds the models of finished jobs to the catalog.
func Open(c Config) (*Service, error) {
	// The redactor hides the server's paths from clients, with one rule for each model that is in the catalog now. Create
	// it before the jobs' models are added. They need no rules, because they are inside the server's directory, which is
	// hidden anyway.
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

	// In the cluster, each job should belong to the API key that created it. This requires a certificate that lets the
	// server act for other users. Test that with the made-up user name "key".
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
		Worker:   &Worker{config: c, queue: queue, results: results, scratch: scratch},
		Results:  results,
		Redactor: redactor,
	}, nil
}
