//go:build race

package records

func init() { raceDetector = true }
