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

// pageOf returns the page of a list that a request selects with the query parameters "after" and "limit". items must be
// sorted oldest first. The page is sorted newest first, unless "order" is "asc". Any further query parameter is an
// error, unless it is in otherParams.
func pageOf(r *http.Request, items []object, defaultLimit int, otherParams ...string) (any, error) {
	query := r.URL.Query()
	knownParams := append([]string{"after", "limit", "order"}, otherParams...)
	for name := range query {
		withoutKey, _, _ := strings.Cut(name, "[") // "metadata[team]" counts as "metadata".
		if !slices.Contains(knownParams, withoutKey) {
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
	if err != nil {
		return nil, err
	}

	hasMore := limit < len(items)
	return listOf(items[:min(limit, len(items))], hasMore), nil
}

// itemsAfter returns the items that follow the cursor, which is the id of the last item on the previous page. That item
// may have been deleted since, so itemsAfter does not search for it. It compares the ids instead, which end in an
// increasing number. direction is 1 if the items are in ascending order, and -1 if they are in descending order.
func itemsAfter(items []object, cursor string, direction int) ([]object, error) {
	if cursor == "" || items == nil {
		return items, nil
	}

	first := items[0]["id"].(string)
	prefix := first[:strings.LastIndex(first, "-")+1]
	if !strings.HasPrefix(cursor, prefix) {
		return nil, httperr.Invalid("after", "%.80q; expected an id of this list", cursor)
	}

	return slices.DeleteFunc(items, func(item object) bool {
		id := item["id"].(string)
		// Compare the lengths first, so that "-9" comes before "-10".
		order := cmp.Or(cmp.Compare(len(id), len(cursor)), cmp.Compare(id, cursor))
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
