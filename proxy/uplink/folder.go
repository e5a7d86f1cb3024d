package uplink

import (
	"bytes"
	"net/http"
	"path"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/playlist"
	"weir/proxy/search"
)

// The cache knows the segments only of the manifests that it shares. In pass-through, and at origins with sessions, a
// numbered segment counts as live if a live manifest has recently come from its folder.

// A liveFolder is what such a manifest has said.
type liveFolder struct {
	segment, part time.Duration
	isMPD         bool // its segments may be one folder further down
	at            time.Time
}

// folderTTL is how long a liveFolder lasts without a manifest or a segment.
const folderTTL = 30 * time.Second

// NoteManifest reads the manifest at a path, or the next line of a playlist.
func (s *Scheduler) NoteManifest(name string, text []byte) {
	has := func(tag string) bool { return bytes.Contains(text, []byte(tag)) }
	if has("ENDLIST") || has(`"static"`) {
		s.folders.Remove(path.Dir(name))
		return
	}
	isHLS := has("-TARGET")
	if !isHLS && !has(`"dynamic"`) {
		return
	}
	dir := path.Dir(name)
	f, _ := s.folders.Get(dir)
	switch {
	case isHLS:
		f.segment = secondsAfter(text, "#EXT-X-TARGETDURATION:", f.segment)
		f.part = secondsAfter(text, "PART-TARGET=", f.part)
	case time.Since(f.at) > folderTTL:
		if mpd, err := playlist.ReadMPD(text); err == nil {
			f = liveFolder{segment: mpd.Segment, isMPD: true}
		}
	}
	f.at = time.Now()
	s.folders.Add(dir, f)
}

func secondsAfter(text []byte, tag string, otherwise time.Duration) time.Duration {
	_, rest, _ := bytes.Cut(text, []byte(tag))
	number := rest[:len(rest)-len(bytes.TrimLeft(rest, "0123456789."))]
	d, err := time.ParseDuration(string(number) + "s")
	if err != nil {
		return otherwise
	}
	return min(d, playlist.MaxDuration)
}

// segmentOf returns the live segment that req is for, or the zero value.
func (s *Scheduler) segmentOf(req *http.Request) Segment {
	if d := DemandOf(req.Context()); d != nil && (d.Segment != Segment{} || d.IsBackground()) {
		return d.Segment
	}
	name := req.URL.Path
	if s.folders.Len() == 0 || !hasSegmentName(name) {
		return Segment{}
	}
	dir := path.Dir(name)
	f, isBeside := s.folders.Get(dir)
	if !isBeside {
		dir = path.Dir(dir)
		f, _ = s.folders.Get(dir)
	}
	if time.Since(f.at) > folderTTL || !isBeside && !f.isMPD {
		return Segment{}
	}
	f.at = time.Now()
	s.folders.Add(dir, f)
	viewer := proxy.ViewerFrom(req.Context()).Addr.Addr() // unless the cache has made the request, each has its copy
	seg := Segment{search.Family(name) + viewer.String(), dir, dir, f.segment, f.segment}
	if f.part > 0 && strings.Contains(path.Base(name), "part") {
		seg.Duration = f.part
	}
	return seg
}

func hasSegmentName(name string) bool {
	before, after := search.CutNumber(name)
	isNumbered := len(before)+len(after) < len(name)
	kind := playlist.Of(name)
	return isNumbered && kind != playlist.Init && (kind == playlist.Segment || playlist.IsSegmentName(name))
}
