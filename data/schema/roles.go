package schema

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/job"
)

// hasRoles reports whether the records are conversations, whose roles a recipe can name.
func (s Schema) hasRoles() bool { return s.typ == TypeMessages || s.typ == TypeShareGPT }

// noRolesError is the error for a recipe key about roles, in a dataset of another type.
func (s Schema) noRolesError(key string) error {
	return fmt.Errorf("%s: only conversations have roles, and these records are of type %s", key, s.typ)
}

// rolesByName returns the chat role for each name in a dataset's key roles.
func (s Schema) rolesByName(d job.Dataset) (map[string]string, error) {
	if len(d.Roles) > 0 && !s.hasRoles() {
		return nil, s.noRolesError("roles")
	}
	return d.RolesByName()
}

// chatRoles maps the names in roles_to_train to chat template roles.
func (s Schema) chatRoles(names []string) (all []string, err error) {
	for _, name := range names {
		role, ok := job.Roles[name]
		if !ok {
			return nil, fmt.Errorf("roles_to_train: %q; expected one of %s", name, roleNames())
		}
		all = append(all, role)
	}

	if len(all) > 0 && !s.hasRoles() {
		return nil, s.noRolesError("roles_to_train")
	}
	return all, nil
}

// unknownRole is the error for a message whose field has a name that belongs to no role.
func (s Schema) unknownRole(field, name string) error {
	err := fmt.Errorf("field %q is %s, expected one of %s", field, quoteValue(name), roleNames())
	if !s.hasRoles() {
		return err
	}
	return fmt.Errorf("%w; a dataset's key roles adds other names, as in {user: [client], assistant: [agent]}", err)
}

// roleNames lists the usual role names, for error messages.
func roleNames() string {
	return strings.Join(slices.Sorted(maps.Keys(job.Roles)), ", ")
}
