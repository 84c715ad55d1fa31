// Package recipe turns what a user has written into the settings of a job.
//
// A [Recipe] holds only the keys that the user has set, in a file or with [Recipe.With]. [Resolve] makes the
// [job.Spec] from it and from [Facts] about the data and the base model. Resolve is pure, and it never changes a
// value that the user has set: it keeps the value, or refuses it.
//
// Each key is one row in the files keys_*.go. The row has the key's default with its reason, its check, the tasks
// that accept it, whether it is part of the job's [Identity], and whether a server's client may set it.
// docs/reference/recipe.md and recipe.schema.json are generated from the rows.
//
// No key is ignored. An unknown key is an error that names the nearest one, or says what to write instead of another
// trainer's key. An error has one line for each mistake, with the file, the line, the key, its value and what would be
// right. This package reads no data and no model, so it checks only what the recipe and the facts can show.
package recipe
