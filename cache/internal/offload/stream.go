package offload

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/format/playlist"
	"weir/proxy/monitor/alert"
)

// An alert needs minRepeats files that were fetched again. Those must be half of the bytes that viewers have got.
const minRepeats, minClients = 6, 3

// A stream is the media below the folder of a manifest.
type stream struct {
	folder
	measurement
	shared     atomic.Int64 // bytes
	repeatedAt time.Time
	alert      alert.Alert // the zero value if there is none
}

// A measurement covers at most one Window.
type measurement struct {
	began             time.Time
	fetched, repeated int64 // bytes
	repeats           int
	differences       map[trait]int // in how many repeats
	clients           []netip.Addr  // up to minClients
	firstPath         string
	hasSeveralFiles   bool
	hasOtherContent   bool
	directive         string // of Cache-Control, if it prevents sharing
	declared          []string
}

func (s *stream) countFetch(f Fetch) {
	if time.Since(s.began) >= Window {
		s.measurement = measurement{began: time.Now(), differences: map[trait]int{}}
		s.shared.Store(0)
	}
	s.fetched += f.Bytes
}

func (s *stream) countRepeat(f Fetch, last, now fetchRecord) {
	s.repeatedAt, s.declared = now.at, f.Declared
	s.repeated += f.Bytes
	s.repeats++
	for t, value := range now.traits {
		if value != last.traits[t] && (s.differences[t] > 0 || len(s.differences) < maxTraits) {
			s.differences[t]++
		}
	}
	for _, client := range []netip.Addr{last.client, now.client} {
		if len(s.clients) < minClients && !slices.Contains(s.clients, client) {
			s.clients = append(s.clients, client)
		}
	}
	s.firstPath = cmp.Or(s.firstPath, strings.Clone(f.Request.URL.Path))
	s.hasSeveralFiles = s.hasSeveralFiles || s.firstPath != f.Request.URL.Path
	areBytesCompared := last.checksum != 0 && now.checksum != 0 // mirrors may have different ETags
	s.hasOtherContent = s.hasOtherContent || !now.mayEqual(last) || !areBytesCompared && last.etag != now.etag
	for _, directive := range []string{"no-cache", "private", "no-store"} {
		if cachecontrol.Has(f.Header, directive) {
			s.directive = directive
		}
	}
}

// isSameMedia reports whether the repeats were for the same bytes. Under one name, such as segment.ts?n=7, segments of
// a constant bit rate only look so.
func (s *stream) isSameMedia() bool {
	return !s.hasOtherContent && (s.hasSeveralFiles || playlist.IsMediaFile(s.firstPath))
}

// Alerts reports the streams with several viewers that are hardly shared.
func (m *Monitor) Alerts() (all []alert.Alert) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.removeIdle()
	for _, s := range m.streams {
		if s.updateAlert(); s.alert.Message != "" {
			all = append(all, s.alert)
		}
	}
	slices.SortFunc(all, func(a, b alert.Alert) int { return strings.Compare(a.Subject, b.Subject) })
	return all
}

func (s *stream) updateAlert() {
	served, causes := s.fetched+s.shared.Load(), s.causes()
	hasSeveralViewers := len(s.clients) >= minClients || len(causes) > 0 && s.isSameMedia()
	areOtherStreams := s.hasOtherContent && s.hasSeveralFiles && slices.ContainsFunc(causes, trait.maySelect)
	switch {
	case 2*s.fetched < served, areOtherStreams:
		s.alert = alert.Alert{}
	case s.repeats >= minRepeats && 2*s.repeated >= served && hasSeveralViewers:
		s.alert = alert.Alert{
			Kind: alert.NotShared, Subject: s.host + s.path, Since: cmp.Or(s.alert.Since, time.Now()),
			Message: fmt.Sprintf("viewers hardly share the media in %q: %s", s.host+s.path, s.explain(causes)),
			Error:   fmt.Sprintf("%d bytes were fetched for %d bytes served", s.fetched, served),
		}
	}
}

// maySelect reports whether t is a parameter such as camera, whose name does not suggest a credential.
func (t trait) maySelect() bool {
	return t.kind == inQuery && !sharing.IsCredential(t.name) && !keys.DefaultIgnore.Has(t.name)
}

// rank orders traits by how likely they are to be what the origin checks.
func (t trait) rank() int {
	switch {
	case t.kind == inPath, t.kind == inQuery:
		return 0
	case t.kind == inHeader && sharing.IsCredentialHeader(t.name):
		return 1
	case t.kind == inCookie, sharing.IsCustomHeader(t.name):
		return 2
	}
	return 3
}

// causes returns the likeliest of the traits that often differ. A few viewers cannot put a name into an alert.
func (s *stream) causes() (all []trait) {
	for t, n := range s.differences {
		if 4*n >= s.repeats {
			all = append(all, t)
		}
	}
	slices.SortFunc(all, func(a, b trait) int { return cmp.Or(a.rank()-b.rank(), strings.Compare(a.name, b.name)) })
	return slices.DeleteFunc(slices.Clone(all), func(t trait) bool { return t.rank() > all[0].rank() })
}

func (t trait) String() string {
	if t.name == "" {
		return [...]string{inPath: "the path", inQuery: "the query", inCookie: "a cookie", inHeader: "a header"}[t.kind]
	}
	return [...]string{inQuery: "the parameter ", inCookie: "the cookie ", inHeader: "the header "}[t.kind] + t.name
}

// credential returns the value of the option that declares t.
func (t trait) credential() string {
	return [...]string{inCookie: "cookie:", inHeader: "header:"}[t.kind] + t.name
}

// explain advises only the option credential, under which the origin still checks each viewer.
func (s *stream) explain(causes []trait) string {
	var reasons, names []string
	values := slices.Clone(s.declared)
	for _, t := range causes {
		names = append(names, t.String())
		if !slices.Contains(values, t.credential()) {
			values = append(values, t.credential())
		}
	}
	if len(names) > 0 {
		reasons = append(reasons, "their requests differ in "+strings.Join(names, " and "))
	}
	if s.directive != "" {
		reasons = append(reasons, "the responses have Cache-Control: "+s.directive)
	}
	text := cmp.Or(strings.Join(reasons, ", and "), "the responses cannot be cached")
	isUnnamed := slices.ContainsFunc(causes, func(t trait) bool { return t.name == "" })
	canDeclare := len(values) > len(s.declared) && !isUnnamed
	if !canDeclare || !s.isSameMedia() || s.directive == "no-store" {
		return text + "; see docs/reference/credentials.md for the settings of each origin"
	}
	path := strings.NewReplacer("'", "%27", "*", "%2A").Replace((&url.URL{Path: s.path}).EscapedPath())
	return fmt.Sprintf("%s; -rule '%s#credential=%s' shares it among the viewers that the origin accepts, which "+
		"presumes that they all get the same media, with no ads, watermarks or transcodes for each viewer",
		text, path, strings.Join(values, ",credential="))
}
