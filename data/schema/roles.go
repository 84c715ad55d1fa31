package schema

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/job"
)

// isConversation reports whether each record is one list of messages.
func (s Schema) isConversation() bool { return s.typ == TypeMessages || s.typ == TypeShareGPT }

// mayHaveMessages reports whether any field of a record can be a list of messages.
func (s Schema) mayHaveMessages() bool {
	return s.isConversation() || s.typ == TypePromptCompletion || ComparesAnswers(s.typ)
}

// noRolesError is the error for a recipe key about roles, in a dataset of another type.
func (s Schema) noRolesError(key string) error {
	return fmt.Errorf("%s: only conversations have roles, and these records are of type %s", key, s.typ)
}

// rolesByName returns the chat role for each of a dataset's own names.
func (s Schema) rolesByName(d job.Dataset) (map[string]string, error) {
	if len(d.Roles) > 0 && !s.mayHaveMessages() {
		return nil, s.noRolesError("roles")
	}
	return d.RolesByName()
}

// roleOf returns the chat role that a name stands for, or "" if the name is unknown.
func (s Schema) roleOf(name string) string { return cmp.Or(s.ownRoles[name], job.Roles[name]) }

// chatRoles maps the names in roles_to_train to chat template roles. A usual name keeps its meaning there,
// even if the dataset gives it another.
func (s Schema) chatRoles(names []string) (all []string, err error) {
	for _, name := range names {
		role := cmp.Or(job.Roles[name], s.ownRoles[name])
		if role == "" {
			return nil, fmt.Errorf("roles_to_train: %q; expected one of %s", name, roleNames())
		}
		all = append(all, role)
	}

	if len(all) > 0 && !s.isConversation() {
		return nil, s.noRolesError("roles_to_train")
	}
	return all, nil
}

// unknownRole is the error for a message whose field has a name that belongs to no role.
func (s Schema) unknownRole(field, name string) error {
	err := fmt.Errorf("field %q is %s, expected one of %s", field, quoteValue(name), roleNames())
	if !s.mayHaveMessages() {
		return err
	}
	return fmt.Errorf("%w; to add names, set the dataset's roles: {user: [client], assistant: [agent]}", err)
}

// roleNames lists the usual role names, for error messages.
func roleNames() string {
	return strings.Join(slices.Sorted(maps.Keys(job.Roles)), ", ")
}
