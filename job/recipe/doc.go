// Package recipe turns what a user has written into the settings of a job.
//
// A [Recipe] holds only the keys that the user has set, in a file or with [Recipe.With]. [Resolve] makes the
// [job.Spec] from it and from [Facts] about the data and the base model. Resolve is pure. It never overrides a
// value that the user has set: an unsuitable value is an error.
//
// The files keys_*.go form a table with one row per recipe key. A row defines the key's default, its validation
// and the tasks that accept it. It also says whether the key is part of the job's [Identity], and whether a client
// of `carillon serve` may set it. docs/reference/recipe.md and recipe.schema.json are generated from the table.
//
// No key is ignored. An unknown key is an error that names the nearest one, or says what to write instead of another
// trainer's key. An error has one line for each mistake, with the file, the line, the key, its value and what would be
// right. This package reads no data and no model, so it checks only what the recipe and the facts can show.
package recipe
