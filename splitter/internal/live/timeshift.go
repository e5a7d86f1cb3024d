package live

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/config/source"
)

// A TimeshiftRule sets the window or the export directory of the streams at and below a path.
type TimeshiftRule struct {
	Path     string        // canonical
	Window   time.Duration // 0 exempts them
	Dir      string        // of -timeshift.export
	isFolder bool          // the path was written with a final slash
}

// TimeshiftRules are the values of -timeshift or -timeshift.export.
type TimeshiftRules []TimeshiftRule

// ParseTimeshiftRules parses entries of the form PATH=DURATION, which are separated by white space.
func ParseTimeshiftRules(list string) (TimeshiftRules, error) {
	const form = "PATH=DURATION without a wildcard, such as /tv/=2h"
	return parseTimeshiftRules(list, form, func(rule *TimeshiftRule, window string) (err error) {
		rule.Window, err = source.ParseTimeshift(window)
		return err
	})
}

// ParseExportRules is like ParseTimeshiftRules, for PATH=DIRECTORY.
func ParseExportRules(list string) (TimeshiftRules, error) {
	const form = "PATH=DIRECTORY without a wildcard, such as /live/=/var/lib/weir/events"
	return parseTimeshiftRules(list, form, func(rule *TimeshiftRule, dir string) (err error) {
		rule.Dir, err = filepath.Abs(dir)
		return err
	})
}

func parseTimeshiftRules(list, form string, set func(*TimeshiftRule, string) error) (rules TimeshiftRules, err error) {
	for _, entry := range pathrule.SplitEntries(list) {
		rule, value, ok := cutTimeshiftRule(entry)
		if !ok {
			return nil, fmt.Errorf("%s: expected %s", entry, form)
		}
		err := set(&rule, value)
		if err == nil && slices.ContainsFunc(rules, func(o TimeshiftRule) bool { return o.Path == rule.Path }) {
			err = errors.New("the path is given twice")
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", entry, err)
		}
		rules = append(rules, rule)
	}
	return rules, nil
}

func cutTimeshiftRule(entry string) (rule TimeshiftRule, value string, ok bool) {
	path, value, _ := strings.Cut(entry, "=")
	clean, err := proxy.CleanPath(path)
	isPath := err == nil && strings.HasPrefix(path, "/") && !strings.ContainsAny(clean, "*?")
	return TimeshiftRule{Path: clean, isFolder: strings.HasSuffix(path, "/")}, value, isPath && value != ""
}

// HasWindowBelow reports whether the rules give a window to any stream that another rule covers.
func (rules TimeshiftRules) HasWindowBelow(other TimeshiftRule) bool {
	isBelow := func(rule TimeshiftRule) bool { return rule.Window > 0 && pathrule.IsUnder(rule.Path, other.Path) }
	return rules.Index().Match(other.Path).Window > 0 || slices.ContainsFunc(rules, isBelow)
}

// Index returns the rules in a form that can be searched.
func (rules TimeshiftRules) Index() *TimeshiftIndex {
	return &TimeshiftIndex{pathrule.ByPrefix(rules, func(rule TimeshiftRule) string { return rule.Path })}
}

// A TimeshiftIndex finds the rule for a path.
type TimeshiftIndex struct{ table pathrule.Table[TimeshiftRule] }

// Match returns the rule with the longest prefix of path, or the zero rule.
func (x *TimeshiftIndex) Match(path string) TimeshiftRule {
	rule, _ := x.table.Lookup(path)
	return rule
}

// SetTimeshiftRules replaces the rules of -timeshift. Until it is called, no stream has a window.
func (r *Registry) SetTimeshiftRules(rules TimeshiftRules) { r.timeshift.Store(rules.Index()) }

// TimeshiftWindow returns how much of the past of the stream at path is kept, or 0. The option of a source wins over
// the rules. A rule skips near-VOD channels, and the members of a ladder that it covers too, which records them.
func (r *Registry) TimeshiftWindow(path string) time.Duration {
	rules := r.timeshift.Load()
	if rules == nil {
		return 0
	}
	if target := r.catalog.SourceTarget(path); strings.Contains(target, "timeshift") {
		if window, err := source.ParseTimeshift(source.Parse(target).Timeshift); err == nil {
			return window
		}
	}
	rule := rules.Match(path)
	if rule.Window == 0 || r.isNearVOD(path) {
		return 0
	}
	for _, ladder := range r.LaddersOf(path) {
		if pathrule.IsUnder(ladder, rule.Path) && rules.Match(ladder).Window > 0 {
			return 0
		}
	}
	return rule.Window
}

// AsksForPast reports whether a query names a time to play from.
func AsksForPast(query string) bool {
	if query == "" {
		return false
	}
	values, _ := url.ParseQuery(query) // it returns the valid parameters
	return values.Has("utc")
}

// CheckLive refuses a query that names a time, for a request that would get the live stream of k. A time that is part
// of the key is left to the origin.
func (k StreamKey) CheckLive(query string, isRecorded bool) error {
	switch {
	case !AsksForPast(query), AsksForPast(k.Query):
		return nil
	case isRecorded:
		return &proxy.Refusal{Reason: proxy.BadRequest, Detail: "this output is always live; " +
			"utc works with index.m3u8, manifest.mpd, .ts, clip.mp4, clip.ts, RTSP and the player"}
	}
	return &proxy.Refusal{
		Reason: proxy.NotFound, Detail: "this stream is not recorded (-timeshift); omit utc to play it live",
	}
}

// IsTimeshifted reports whether the feed is to be recorded.
func (f *Feed) IsTimeshifted() bool {
	return f.Query == "" && f.reg != nil && f.reg.TimeshiftWindow(f.Path) > 0
}

// IsRecorded is like IsTimeshifted, but includes the members of a time-shifted ladder.
func (f *Feed) IsRecorded() bool { return f.Query == "" && f.reg != nil && f.reg.isRecorded(f.Path) }

// EndSegment completes the open segment of the feed's recording, or of its rendition in that of a ladder. It returns
// the date of the cut, or the zero time if this edge has no such segments. No source may be writing.
func (f *Feed) EndSegment() (cut time.Time) {
	for _, path := range append(f.reg.LaddersOf(f.Path), f.Path) {
		recorded := f.reg.Active(StreamKey{Path: path})
		if recorded == nil || !recorded.IsTimeshifted() {
			continue
		}
		if out := findOutput[PausableOutput](recorded); out != nil {
			cut = cmp.Or(out.EndSegment(f.StreamKey), cut)
		}
	}
	return cut
}

func (r *Registry) isRecorded(path string) bool {
	hasWindow := func(path string) bool { return r.TimeshiftWindow(path) > 0 }
	return r.timeshift.Load() != nil && slices.ContainsFunc(append(r.LaddersOf(path), path), hasWindow)
}

func (r *Registry) isNearVOD(path string) bool {
	if r.cfg.Channel == nil {
		return false
	}
	asset, up := r.cfg.Channel(path)
	return up != nil && asset != path
}

// Timeshifted returns the sorted paths of the streams that are recorded even without viewers, at this edge or another.
// Those of origins cannot be listed, so a rule has to name each. A published one is included where its publisher is,
// and where its feed runs.
func (r *Registry) Timeshifted() []string {
	rules := r.timeshift.Load()
	if rules == nil {
		return nil
	}
	published := r.cfg.Publishing.PublishedPaths()
	for _, f := range r.Streams() {
		if r.HasPublisher(f.Path) {
			published = append(published, f.Path)
		}
	}
	paths := slices.Concat(r.Sources(), r.cfg.LinearChannels, published, r.Ladders(published))
	for _, rule := range rules.table.All() {
		if !rule.isFolder && (r.HasOrigins() || r.IsSource(rule.Path)) {
			paths = append(paths, rule.Path)
		}
	}
	paths = slices.DeleteFunc(paths, func(path string) bool { return !r.isRecorded(path) })
	slices.Sort(paths)
	return slices.Compact(paths)
}
