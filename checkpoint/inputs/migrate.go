package inputs

import "strings"

// wholeShardPattern matches the key of a tokenized dataset that an earlier program has stored as one object.
const wholeShardPattern = `shards/[0-9a-f]{64}\.shard`

// migrateKey returns today's key for the input that an object of an earlier program belongs to, or that its hold names. It leaves
// other keys as they are.
func migrateKey(key string) string {
	if stem, isWhole := strings.CutSuffix(key, ".shard"); isWhole {
		return stem + ".json"
	}
	return key
}
