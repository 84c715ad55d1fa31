package system

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"

	"carillon/cluster/agent"
	"carillon/cluster/api"
	"carillon/internal/diskcache"
	"carillon/internal/testtool"
)

// With a cache size of 0, a machine removes old files before a job, and the job's own files after it. While the
// job runs, the node protects its files.
func TestAMachineTrimsItsCache(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	c := startCluster(t)
	dir := t.TempDir()
	old := filepath.Join(dir, "cache", "old.shard")
	if err := os.CopyFS(filepath.Dir(old), fstest.MapFS{"old.shard": {}}); err != nil {
		t.Fatal(err)
	}

	cached := func() []string {
		shards, _ := filepath.Glob(filepath.Join(dir, "cache", "*.shard"))
		models, _ := filepath.Glob(filepath.Join(dir, "cache", "models", "*"))
		return append(shards, models...)
	}

	c.machine("m1", "go", func(cfg *agent.Config) {
		cfg.Dir = dir
		cfg.CacheSize = 0
	})
	done := c.submit("one", spec(t, "max_nodes=1", "max_steps=100000"))
	c.until("the job trains", func(s api.Status) bool { return s.Step > 0 })

	if slices.Contains(cached(), old) {
		t.Error("the old shard is still there")
	}
	if err := (diskcache.Cache{Dir: filepath.Dir(old)}).Trim(diskcache.Limit{}); err != nil || len(cached()) == 0 {
		t.Errorf("another process has removed what the node uses: %v", err)
	}

	if err := c.user.Stop(t.Context(), api.StopRequest{Job: c.own("one"), Reason: "enough"}); err != nil {
		t.Fatal(err)
	}
	testtool.Receive(t, done)
	testtool.Until(t, "an empty cache", func() bool { return len(cached()) == 0 })
}
