package carillon_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"carillon"
)

// Train a classifier, and use it. The program's main function begins with carillon.RunChild().
func Example() {
	ctx := context.Background()
	env := carillon.Env{}
	out, _ := os.MkdirTemp("", "mails")
	defer os.RemoveAll(out)

	recipe, err := carillon.NewRecipe("demo/base", carillon.Dataset{Path: "recipes/data/mails.csv"}).With("max_steps=2", "lanes=1",
		"val_set_size=5", "output_dir="+out)
	check(err)
	plan, err := carillon.NewPlan(ctx, env, recipe)
	check(err)
	trained, err := carillon.Train(ctx, env, plan, carillon.TrainOptions{})
	check(err)
	fmt.Println(trained.State, "after", trained.Steps, "steps; evaluated on", trained.Scores.Examples, "examples")

	model, err := carillon.Open(ctx, env, trained.Dir)
	check(err)
	defer model.Close()
	predictions, err := model.Predict(ctx, "Where is my parcel?")
	check(err)
	fmt.Println(len(predictions[0].Probabilities), "probabilities, for", model.Labels)
	// Output:
	// finished after 2 steps; evaluated on 5 examples
	// 5 probabilities, for [account billing delivery returns technical]
}

// Any model is evaluated on any file, also one that was never trained here.
func ExampleOpen() {
	ctx := context.Background()
	model, err := carillon.Open(ctx, carillon.Env{}, "demo/base")
	check(err)
	defer model.Close()
	result, err := model.Evaluate(ctx, "data/general.txt")
	check(err)
	scores := result.Scores()
	fmt.Printf("%d of %d records, %.1f bits per byte\n", scores.Examples, scores.Records, scores.Values["bits_per_byte"])
	// Output:
	// 1 of 1 records, 3.1 bits per byte
}

// A plan has the columns and the settings that the recipe leaves to the data. Mistakes show before anything is trained.
func ExampleNewPlan() {
	ctx := context.Background()
	env := carillon.Env{}
	recipe := carillon.NewRecipe("demo/base", carillon.Dataset{Path: "recipes/data/mails.csv"})
	plan, err := carillon.NewPlan(ctx, env, recipe)
	check(err)
	data := plan.Spec.Datasets[0]
	fmt.Println(data.Type, "of", data.Input, "by", data.Output)

	recipe, err = recipe.With("sequence_len=1000")
	check(err)
	if _, err = carillon.NewPlan(ctx, env, recipe); errors.As(err, new(*carillon.InputError)) {
		fmt.Println("bad input:", err)
	}
	// Output:
	// classification of [body] by category
	// bad input: sequence_len: 1000; the base model demo/base takes at most 256 tokens
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
