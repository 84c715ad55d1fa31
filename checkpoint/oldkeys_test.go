package checkpoint

import (
	"fmt"
	"reflect"
	"testing"

	"carillon/allreduce"
	"carillon/objstore"
)

// A leader with the old keys dies at each point of a commit, and one with the new keys finishes it.
func TestCheckpointWithOldKeysIsFinished(t *testing.T) {
	p := newCheckpoint(0, 8)
	p.Version, p.StateVersion = Version, stateVersion
	p.Eval = &Eval{Step: 8, Counters: allreduce.Counters{4, 5, 6}}
	p.BestSoFar = &BestSoFar{Step: 8, Best: Eval{Step: 4, Counters: allreduce.Counters{1, 2, 3}}, Since: 1, Name: Name(0, 4)}
	old := fmt.Appendf(nil, `{"version":1,"state_version":1,"job":"j1","identity":%q,"step":8,"digest":%q,"spec":{"seed":1},
		"eval":{"step":8,"tail":[4,5,6]},"verdict":{"step":8,"best":{"step":4,"tail":[1,2,3]},"since":1,"name":"0-0000000004"},
		"size":10,"chunks":[{"index":0,"sha256":%[2]q,"size":10}]}`, p.Identity, p.Digest)
	oldKey := manifestKey(id, 0, 8, objstore.SHA256(old))

	for _, movedHead := range []bool{false, true} {
		t.Run(fmt.Sprint("moved HEAD: ", movedHead), func(t *testing.T) {
			ctx, store := t.Context(), &objstore.Mem{}
			mustSave(t, store, term(1), newCheckpoint(0, 4))
			if err := objstore.PutOnce(ctx, store, oldKey, old); err != nil {
				t.Fatal(err)
			}
			if _, err := moveHead(ctx, store, id, func(h Head) (Head, error) {
				if movedHead {
					h.Step, h.Manifest = 8, oldKey
				}
				return h, nil
			}); err != nil {
				t.Fatal(err)
			}
			mustSave(t, store, term(2), p)

			for _, key := range []string{oldKey, mustHead(t, store).Manifest} {
				want := p.Manifest
				want.key = key
				if got, err := readManifest(ctx, store, key); err != nil || !reflect.DeepEqual(got, want) {
					t.Errorf("manifest %+v (%v), want %+v", got, err, want)
				}
			}
			if _, err := Check(ctx, store, id); err != nil {
				t.Error(err)
			}
		})
	}
}
