// Package icecast adapts the pages in which an Icecast origin describes its mounts: it joins those of several origins,
// and makes them lead to the edge.
package icecast

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
)

// MaxPage is the size of the longest page that is adapted, in bytes. A mount takes about 600.
const MaxPage = 1 << 20

// A Page is a kind of document.
type Page uint8

// The pages.
const (
	NoPage Page = iota
	M3U         // MOUNT.m3u, which Icecast serves for any name
	XSPF        // MOUNT.xspf, which is empty if the mount is not there
	Status      // status-json.xsl
)

// PageOf returns what r asks for if it reaches Icecast.
func PageOf(r *http.Request) Page {
	if r.Method != http.MethodGet {
		return NoPage
	}
	return PageAt(r.URL.Path)
}

// PageAt returns the page that a GET of the path p requests.
func PageAt(p string) Page {
	switch {
	case strings.HasSuffix(p, ".m3u"):
		return M3U
	case strings.HasSuffix(p, ".xspf"):
		return XSPF
	case strings.HasSuffix(p, "/status-json.xsl"):
		return Status
	}
	return NoPage
}

// IsPage reports whether a response has a readable page of Icecast.
func IsPage(status int, h http.Header) bool {
	isIcecast := strings.HasPrefix(h.Get("Server"), "Icecast")
	return isIcecast && status == http.StatusOK && h.Get("Content-Encoding") == ""
}

// AdminMount returns the mount that a request for one of Icecast's commands is about, such as a title update, or "".
func AdminMount(u *url.URL) string {
	if u.RawQuery == "" || !strings.HasSuffix(path.Dir(u.Path), "/admin") {
		return ""
	}
	if mount := u.Query().Get("mount"); strings.HasPrefix(mount, "/") {
		return mount
	}
	return ""
}

// MayLackMounts reports whether the same page of another origin could add to text.
func (p Page) MayLackMounts(text []byte) bool {
	return p == Status || p == XSPF && !bytes.Contains(text, []byte("<location>"))
}

// Merge returns one page for those of two origins. The listeners of a mount that both have are added up. An unreadable
// status is left out, with a warning in h.
func (p Page) Merge(first, second []byte, h http.Header) []byte {
	switch {
	case second == nil:
	case p == Status:
		return mergeStatus(first, second, h)
	case !p.MayLackMounts(second):
		return second
	}
	return first
}

func mergeStatus(first, second []byte, h http.Header) []byte {
	all, other := parseStatus(first), parseStatus(second)
	if all == nil || other == nil {
		h.Set("Weir-Warning", "the mounts of an origin are missing, because its status is not valid JSON")
		if other != nil {
			return second
		}
		return first
	}
	for _, m := range other.mounts {
		if i := slices.IndexFunc(all.mounts, func(o object) bool { return o.mount() == m.mount() }); i >= 0 {
			set(all.mounts[i], "listeners", get[int](all.mounts[i], "listeners")+get[int](m, "listeners"))
		} else {
			all.mounts = append(all.mounts, m)
		}
	}
	slices.SortStableFunc(all.mounts, func(a, b object) int { return strings.Compare(a.mount(), b.mount()) })
	return all.encode()
}

// An object is a JSON object whose unknown members are kept as they are.
type object map[string]json.RawMessage

// get returns the zero value if the member is missing or has another type.
func get[T any](o object, name string) (value T) {
	json.Unmarshal(o[name], &value) //nolint:errcheck // see above
	return value
}

func set[T any](o object, name string, value T) {
	o[name], _ = json.Marshal(value) // no value of a status can fail
}

// mount returns the path of a source in the status. Icecast does not escape it.
func (o object) mount() string { return pathOf(get[string](o, "listenurl")) }

// pathOf returns the path of an absolute URL, or "".
func pathOf(link string) string {
	_, rest, _ := strings.Cut(link, "://")
	if i := strings.IndexByte(rest, '/'); i >= 0 {
		return rest[i:]
	}
	return ""
}

// A status is the content of status-json.xsl. Its "source" is an object for one mount, and an array for more.
type status struct {
	server object
	mounts []object
}

// stringOrNumber matches a JSON string, or a member's value that XSLT takes for a number, with its delimiters.
var stringOrNumber = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|:[-+.\deE ]+[,}]`)

// quoteInvalidNumbers repairs the status of Icecast 2.4, which writes titles such as "-" without quotes.
func quoteInvalidNumbers(text []byte) []byte {
	if json.Valid(text) {
		return text
	}
	return stringOrNumber.ReplaceAllFunc(text, func(match []byte) []byte {
		value, end := match[1:len(match)-1], match[len(match)-1]
		if match[0] == '"' || json.Valid(value) {
			return match
		}
		return fmt.Appendf(nil, ":%q%c", value, end)
	})
}

// parseStatus returns nil if text is invalid.
func parseStatus(text []byte) *status {
	var page map[string]object
	if json.Unmarshal(quoteInvalidNumbers(text), &page) != nil || page["icestats"] == nil {
		return nil
	}
	s := &status{server: page["icestats"]}
	s.mounts = append(get[[]object](s.server, "source"), get[object](s.server, "source"))
	s.mounts = slices.DeleteFunc(s.mounts, func(o object) bool { return o == nil })
	return s
}

func (s *status) encode() []byte {
	if len(s.mounts) == 1 {
		set(s.server, "source", s.mounts[0])
	} else if len(s.mounts) > 1 {
		set(s.server, "source", s.mounts)
	}
	text, _ := json.Marshal(map[string]object{"icestats": s.server}) // it has been parsed
	return text
}
