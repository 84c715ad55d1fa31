package serve

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"carillon/serve/internal/httperr"
)

// maxPage is the maximum page size of a list.
const maxPage = 10_000

// pageOf returns the page of a list that a request selects with the parameters "after" and "limit". items has the
// oldest first. The page has the newest first, unless "order" is "asc". known lists the route's other parameters.
func pageOf(r *http.Request, items []object, defaultLimit int, known ...string) (any, error) {
	query := r.URL.Query()
	for name := range query {
		family, _, _ := strings.Cut(name, "[")
		if !slices.Contains(append(known, "after", "limit", "order"), family) {
			return nil, httperr.Invalid(name, "this server does not support it")
		}
	}

	limit := defaultLimit
	if query.Has("limit") {
		text := query.Get("limit")
		limit, _ = strconv.Atoi(text)
		if limit < 1 || limit > maxPage {
			return nil, httperr.Invalid("limit", "%q; expected 1 to %d", text, maxPage)
		}
	}

	var direction int
	switch order := query.Get("order"); order {
	case "asc":
		direction = 1
	case "", "desc":
		direction = -1
		slices.Reverse(items)
	default:
		return nil, httperr.Invalid("order", "%q; expected asc or desc", order)
	}

	items, err := itemsAfter(items, query.Get("after"), direction)
	return listOf(items[:min(limit, len(items))], limit < len(items)), err
}

// itemsAfter returns the items that follow an id, even if its item has been deleted. Ids end with a number, which
// rises along the list if direction is 1, and falls if it is -1.
func itemsAfter(items []object, after string, direction int) ([]object, error) {
	if after == "" || items == nil {
		return items, nil
	}

	first := items[0]["id"].(string)
	prefix := first[:strings.LastIndex(first, "-")+1]
	if !strings.HasPrefix(after, prefix) {
		return nil, httperr.Invalid("after", "%.80q; expected an id of this list", after)
	}

	return slices.DeleteFunc(items, func(item object) bool {
		id := item["id"].(string)
		order := cmp.Or(cmp.Compare(len(id), len(after)), cmp.Compare(id, after))
		return direction*order <= 0
	}), nil
}

func listOf(items []object, hasMore bool) object {
	list := object{"object": "list", "data": append([]object{}, items...), "has_more": hasMore, "first_id": nil, "last_id": nil}
	if len(items) > 0 {
		list["first_id"] = items[0]["id"]
		list["last_id"] = items[len(items)-1]["id"]
	}
	return list
}
