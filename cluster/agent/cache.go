package agent

import (
	"path/filepath"

	"carillon/internal/cluster/wire"
	"carillon/internal/diskcache"
)

// trimCache removes the least recently used shards, base models and shared weights beyond the limit.
// The shard and the base model of the job that is about to start stay.
func (a *Agent) trimCache(next wire.JobInfo) {
	dir := filepath.Join(a.cfg.Dir, "cache")
	models := filepath.Join(dir, "models")
	cache := diskcache.Cache{Dir: dir, More: []string{models, filepath.Join(a.cfg.Dir, "weights")}}
	err := cache.Trim(diskcache.Limit{Size: a.cfg.CacheSize}, filepath.Join(dir, next.DataHash+".shard"), filepath.Join(models, next.Model))
	if err != nil {
		a.log.Warn("cannot remove old files from the cache", "error", err)
	}
}
