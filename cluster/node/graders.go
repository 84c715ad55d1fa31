package node

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"carillon/objectives/grader"
	"carillon/shard"
)

// gradedExamples is the number of training examples that fingerprintWithGraders uses.
const gradedExamples = 4

// fingerprintWithGraders grades a few fixed completions, and hashes the scores into the backend fingerprint. The
// leader then refuses a machine whose interpreter or libraries grade differently.
func fingerprintWithGraders(fingerprint string, graders grader.Set, data *shard.Set) (string, error) {
	var answers []grader.Answer
	for i := range min(data.Len(), gradedExamples) {
		g := data.Example(i).Group
		for _, text := range []string{"", "42", "Yes, it is.", g.Record} {
			answers = append(answers, grader.Answer{Completion: text, Ended: i%2 == 0, Record: json.RawMessage(g.Record)})
		}
	}

	grades, err := graders.Grade(answers, nil)
	if err != nil {
		return "", err
	}

	hash := sha256.Sum256(fmt.Append(nil, fingerprint, grades))
	return fmt.Sprintf("%x", hash), nil
}
