package admin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"weir/proxy/stream"
)

// Size limits of the status page. Operators can use the page's search to find rows beyond the limit.
const (
	maxRows     = 200 // per table
	maxProblems = 20
	maxText     = 200 // bytes per text; viewers and origins control some texts
)

// A statusPageModel is the subset of /status.json that the status page shows. For other parts, the page shows only
// readiness.
type statusPageModel struct {
	Splitter struct {
		Feeds []feedStatus `json:"feeds"`
	} `json:"splitter"`
	Origins struct {
		Origins []originStatus `json:"origins"`
	} `json:"origins"`
	Cache     cacheStatus     `json:"cache"`
	Admission admissionStatus `json:"admission"`
	Cluster   struct {
		Nodes []nodeStatus `json:"nodes"`
	} `json:"cluster"`
}

type feedStatus struct {
	Path     string  `json:"path"`
	Query    string  `json:"query"`
	State    string  `json:"state"`
	Since    float64 `json:"since_s"`
	Origin   string  `json:"origin"`
	Tracks   string  `json:"tracks"`
	Received uint64  `json:"in_bytes"`
	Watching int     `json:"watching"`

	Stream   stream.Status `json:"stream"`
	Problem  string        `json:"problem"`
	Warnings []string      `json:"warnings"`

	Position *float64 `json:"position_s"` // playback position of a linear channel
	Saved    int      `json:"saved"`      // upstream streams saved by sharing
}

func (f *feedStatus) name() string {
	if f.Query == "" {
		return f.Path
	}
	return f.Path + "?" + f.Query
}

type originStatus struct {
	Name         string    `json:"name"`
	Scheme       string    `json:"scheme"`
	Path         string    `json:"path"` // set for a configured source, such as a camera
	Sessions     int       `json:"sessions"`
	State        string    `json:"state"`
	Reason       string    `json:"reason"`
	Since        time.Time `json:"since"`
	Problem      string    `json:"trouble"`
	ProblemSince time.Time `json:"trouble_since"`
	AgentState   string    `json:"word"`

	Stream stream.Status `json:"stream"`
}

type nodeStatus struct {
	Name    string    `json:"name"`
	Role    string    `json:"role"`
	State   string    `json:"state"`
	Since   time.Time `json:"since"`
	Address string    `json:"address"`
}

type cacheStatus struct {
	Hits      uint64  `json:"hits"`
	Stale     uint64  `json:"stale"`
	Misses    uint64  `json:"misses"`
	Objects   int     `json:"objects"`
	RAMUsed   float64 `json:"ram_used"`
	RAMLimit  float64 `json:"ram_limit"`
	DiskUsed  float64 `json:"disk_used"`
	DiskLimit float64 `json:"disk_limit"`
}

type admissionStatus struct {
	Viewers int               `json:"viewers"`
	RTSP    int               `json:"viewers_rtsp"`
	HTTP    int               `json:"viewers_http"`
	Sent    float64           `json:"sent_bits_per_second"`
	Refused map[string]uint64 `json:"refused_total"`
	Banned  int               `json:"banned_addresses"`
}

// takeSnapshot decodes the status of the named components into the status page's model. It skips JSON fields of an
// unexpected type.
func (a *Admin) takeSnapshot(names ...string) *statusPageModel {
	snap := &statusPageModel{}
	parts := map[string]any{
		"splitter": &snap.Splitter, "origins": &snap.Origins, "cache": &snap.Cache, "admission": &snap.Admission,
		"cluster": &snap.Cluster,
	}
	for _, p := range a.conf.Parts {
		if slices.Contains(names, p.Name) {
			json.Unmarshal(a.partStatus(p), parts[p.Name]) //nolint:errcheck // show what could be decoded
		}
	}
	return snap
}

// A statusTableRow is a table row of the status page: a name, a note in small print, and two figures.
type statusTableRow struct {
	Name, Note string
	Bad        bool
	Count      int
	Rate       string
	Actions    []pageButton
	Preview    string // relative URL of a thumbnail, or ""

	rank int
}

// A statusTable holds the first rows that match a search.
type statusTable struct {
	First, Second, Third string // column headings
	Search               string
	Rows                 []statusTableRow
	Found, More          int
}

// newTable filters rows by search, and sorts them with problems first, then by count.
func newTable(rows []statusTableRow, search, first, second, third string) statusTable {
	t := statusTable{First: first, Second: second, Third: third, Search: search}
	search = strings.ToLower(search)
	rows = slices.DeleteFunc(rows, func(r statusTableRow) bool {
		return !strings.Contains(strings.ToLower(r.Name+" "+r.Note), search)
	})
	slices.SortStableFunc(rows, func(a, b statusTableRow) int {
		return cmp.Or(cmp.Compare(b.rank, a.rank), cmp.Compare(b.Count, a.Count), cmp.Compare(a.Name, b.Name))
	})
	t.Rows, t.Found, t.More = rows[:min(len(rows), maxRows)], len(rows), len(rows)-maxRows
	return t
}

func newRow(name, note string, bad bool, count int, rate string) statusTableRow {
	r := statusTableRow{Name: truncate(name), Note: truncate(note), Bad: bad, Count: count, Rate: rate}
	if bad {
		r.rank = 1
	}
	return r
}

// streamRows returns a status page row for each feed, and for each configured source that has no running feed.
func (snap *statusPageModel) streamRows(rates map[string]float64) (rows []statusTableRow) {
	seen := map[string]bool{}
	for _, f := range snap.Splitter.Feeds {
		seen[f.Path] = true
		note := "from " + f.Origin
		if f.Tracks != "" {
			note += ", " + f.Tracks
		}
		if f.Position != nil {
			note += ", " + formatDuration(float64(int(*f.Position))) + " into the video"
		}
		if f.Saved > 0 {
			note += fmt.Sprintf(", upstream streams saved: %d", f.Saved)
		}
		for _, warning := range f.Warnings {
			note += "; " + warning
		}
		bad := f.State == "away" || f.Problem != ""
		if f.Origin == "" {
			note = f.State + " for " + formatDuration(float64(int(f.Since)))
		}
		if f.Stream.State != "" && f.Stream.State != stream.Live {
			note, bad = f.Stream.Label()+sinceSuffix(f.Stream.Since), bad || f.Stream.State == stream.Failed
		}
		rate := ""
		if f.State == "up" && f.Received > 0 {
			rate = formatBitRate(rates[f.name()])
		}
		r := newRow(f.name(), note, bad, f.Watching, rate)
		if f.State == "up" && f.Received > 0 { // VOD has no thumbnail: each viewer is at another position
			r.Preview = escapedPath("splitter/picture", strings.TrimPrefix(f.Path, "/"))
			if f.Query != "" {
				r.Preview += "?" + f.Query
			}
		}
		rows = append(rows, r)
	}
	for _, o := range snap.Origins.Origins {
		if o.Path == "" || seen[o.Path] {
			continue
		}
		note, bad := "idle, from "+o.Name, o.problem() != ""
		switch {
		case o.Stream.State == stream.Failed:
			note = o.Stream.Label() + sinceSuffix(o.Stream.Since)
		case bad:
			note = o.problem()
		}
		rows = append(rows, newRow(o.Path, note, bad, 0, ""))
	}
	return rows
}

// originRows returns a status page row for each origin server. It leaves out sources that are configured for a single
// path, such as cameras.
func (snap *statusPageModel) originRows() (rows []statusTableRow) {
	for _, o := range snap.Origins.Origins {
		if o.Path != "" {
			continue
		}
		note, bad := o.Scheme+", "+o.State, o.problem() != ""
		switch {
		case bad:
			note = o.problem()
		case o.State == "idle":
			note = o.Scheme + ", not contacted yet"
		case o.AgentState != "" && o.AgentState != "ready":
			note += ", " + o.AgentState
		}
		r := newRow(o.Name, note, bad, o.Sessions, "")
		r.Actions = []pageButton{{
			"drain", http.MethodPut, escapedPath("origins/drain", o.Name),
			"Stop sending new viewers to " + o.Name + "?",
		}}
		if o.AgentState == "draining" {
			r.Actions = []pageButton{{"undrain", http.MethodDelete, escapedPath("origins/drain", o.Name), ""}}
		}
		rows = append(rows, r)
	}
	return rows
}

func (snap *statusPageModel) nodeRows() (rows []statusTableRow) {
	for _, n := range snap.Cluster.Nodes {
		rows = append(rows, newRow(n.Name,
			fmt.Sprintf("%s at %s, %s%s", n.Role, n.Address, n.State, sinceSuffix(n.Since)), n.State != "alive", 0, ""))
	}
	return rows
}

func formatBitRate(n float64) string {
	return formatScaled(n, 1000, []string{"bit/s", "kbit/s", "Mbit/s", "Gbit/s", "Tbit/s"})
}

// formatUsage formats used and limit as "1 MiB of 2 GiB". It returns "" if limit is 0.
func formatUsage(used, limit float64) string {
	if limit == 0 {
		return ""
	}
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}
	return formatScaled(used, 1024, units) + " of " + formatScaled(limit, 1024, units)
}

// truncate shortens s to maxText bytes, at a character boundary.
func truncate(s string) string {
	s = strings.ToValidUTF8(s, "\uFFFD")
	if len(s) <= maxText {
		return s
	}
	return strings.ToValidUTF8(s[:maxText], "") + "…"
}
