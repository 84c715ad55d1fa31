package models

import (
	"testing"

	"carillon/predict"
)

func TestForgetDropsOnlyTheModelsInTheDirectory(t *testing.T) {
	for path, dropped := range map[string]bool{"job/step-1": true, "job/step-1/adapter": true, "job/step-10": false} {
		open := map[string]*predict.Model{path: {}}
		c := &Catalog{}
		c.current = c.newLibrary()
		c.current.open = open

		c.Forget("job/step-1")
		c.tidy()
		if got := open[path] == nil; got != dropped {
			t.Errorf("%s is dropped: %t; want %t", path, got, dropped)
		}
	}
}
