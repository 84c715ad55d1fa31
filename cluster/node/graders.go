package node

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"carillon/objectives/grader"
	"carillon/shard"
)

// fingerprintWithGraders adds the scores of fixed answers to a fingerprint, so that a machine whose interpreter or libraries
// grade differently is refused.
func fingerprintWithGraders(fingerprint string, graders grader.Set, data *shard.Set) (string, error) {
	var answers []grader.Answer
	for i := range min(data.Len(), 4) {
		g := data.Example(i).Group
		for _, text := range []string{"", "42", "Yes, it is.", g.Record} {
			answers = append(answers, grader.Answer{Completion: text, Ended: i%2 == 0, Record: json.RawMessage(g.Record)})
		}
	}

	grades, err := graders.Grade(answers, nil)
	hash := sha256.Sum256(fmt.Append(nil, fingerprint, grades))
	return fmt.Sprintf("%x", hash), err
}
