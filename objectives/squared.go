package objectives

import (
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job/tasks"
	"carillon/nn"
)

func init() {
	register(tasks.Regression, squaredError)
}

// squaredError is the sum of (output - target)². Divided by B it is PyTorch's MSELoss.
func squaredError(in Inputs) *Node { return sumOfErrors(in, Square) }

// sumOfErrors returns the sum of loss(output - target) over the rows that have a target, for a task that predicts
// a number.
func sumOfErrors(in Inputs, loss func(difference *Node) *Node) *Node {
	y := Reshape(in.Outputs, in.Targets.Shape().Dim(0))
	labeled := NotEqual(in.Targets, Scalar(y.Graph(), dtypes.Int32, nn.IgnoreIndex))
	target := Where(labeled, Bitcast(in.Targets, dtypes.Float32), ZerosLike(y))
	return ReduceAllSum(Where(labeled, loss(Sub(y, target)), ZerosLike(y)))
}
