package export

import (
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/methods"
)

// foldScale makes the trained tensors of a regression predict in the unit of its targets, so that whoever loads them
// does not need to know the scale.
func foldScale(scale job.Scale, tensors []safetensors.Tensor) {
	for _, t := range tensors {
		methods.FoldScale(t.Name, t.Data, scale)
	}
}

// storedType returns the type in which a model stores a parameter, if the others have the type usual.
func storedType(settings Settings, name string, usual safetensors.DType) safetensors.DType {
	if writerFor(settings.TaskType).float32Output && methods.InOutputLayer(name) {
		return safetensors.F32
	}
	return usual
}
