package hls

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mp4"
)

// A fragmentSource generates the fragments of a camera.
type fragmentSource struct {
	init          *mp4.InitSegment
	frameDuration time.Duration
	gop           int // frames per GOP
	n             int
	at            time.Duration
}

func newFragmentSource(frame time.Duration, group int) *fragmentSource {
	return &fragmentSource{
		init: &mp4.InitSegment{
			Codecs: "avc1.64001F,mp4a.40.2", Bytes: []byte("head"), Width: 1280, Height: 720,
		},
		frameDuration: frame, gop: group,
	}
}

// next returns the next n fragments. Frame durations jitter by 1%.
func (f *fragmentSource) next(n int) (fs []*mp4.Fragment) {
	for range n {
		elapsed := f.frameDuration + f.frameDuration/100*time.Duration(f.n%3-1)
		fs = append(fs, &mp4.Fragment{
			Head: f.init, Key: f.n%f.gop == 0, Bytes: fmt.Appendf(nil, "[%d]", f.n), Begins: f.at, Lasts: elapsed,
		})
		f.at += elapsed
		f.n++
	}
	return fs
}

func newTestMuxer(o Options) *Muxer {
	o.Date = func(f *mp4.Fragment) time.Time { return time.Unix(1_800_000_000, 0).Add(f.Begins) }
	if o.Part == 0 {
		o.Part = 300 * time.Millisecond
	}
	return New(o)
}

// get returns the body of the named file.
func get(t testing.TB, m *Muxer, name string) string {
	t.Helper()
	name, _, _ = strings.Cut(name, "?")
	a, err := m.Get(t.Context(), name, nil)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return string(bytes.Join(a.Pieces, nil))
}

// A player validates successive playlists as a strict HLS client does.
type player struct {
	t               testing.TB
	m               *Muxer
	targets         string            // tags that must not change
	names           map[int64]string  // segment URIs by media sequence number
	first           int64             // media sequence of the last playlist
	hint            string            // URI in the last preload hint
	seen            map[string]string // body of each fetched URI
	discontinuities int
}

func newPlayer(t testing.TB, m *Muxer) *player {
	return &player{t: t, m: m, names: map[int64]string{}, seen: map[string]string{}}
}

// attribute returns the unquoted value of the first attribute with the given name.
func attribute(text, name string) string {
	for at := 0; ; at++ {
		i := strings.Index(text[at:], name+"=")
		if i < 0 {
			return ""
		}
		if at += i; at == 0 || text[at-1] == ':' || text[at-1] == ',' {
			text = text[at+len(name)+1:]
			break
		}
	}
	if text[0] == '"' {
		text, _, _ = strings.Cut(text[1:], `"`)
		return text
	}
	return text[:(strings.IndexAny(text+",", ",\n"))]
}

func tag(text, name string) string {
	_, rest, _ := strings.Cut(text, "#EXT-X-"+name+":")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

func number(t testing.TB, s string) float64 {
	t.Helper()
	n, err := strconv.ParseFloat(s, 64)
	proxytest.Must(t, err)
	return n
}

// reload fetches and validates the low-latency playlist, and fetches the new files in it.
func (p *player) reload() (text string) {
	t := p.t
	t.Helper()
	text = get(t, p.m, LowLatencyPlaylist)
	targets := tag(text, "TARGETDURATION") + " " + tag(text, "PART-INF") + " " + tag(text, "SERVER-CONTROL")
	if p.targets != "" && targets != p.targets {
		t.Errorf("the targets changed from %s to %s", p.targets, targets)
	}
	p.targets = targets
	at := int64(number(t, tag(text, "MEDIA-SEQUENCE")))
	if at < p.first {
		t.Errorf("the first segment was %d, and is %d now", p.first, at)
	}
	p.first = at
	if p.hint != "" && !strings.Contains(text, p.hint) {
		t.Errorf("%s was to come next, and is not there:\n%s", p.hint, text)
	}
	p.discontinuities = strings.Count(text, "#EXT-X-DISCONTINUITY\n")
	p.segments(text, at)
	if next := attribute(tag(text, "PRELOAD-HINT"), "URI"); next != p.hint {
		p.hint = next
	}
	return text
}

// segments validates the listed segments and parts, and checks that each segment is the concatenation of its parts.
func (p *player) segments(text string, at int64) {
	t := p.t
	t.Helper()
	target, limit := number(t, tag(text, "TARGETDURATION")), number(t, attribute(tag(text, "PART-INF"), "PART-TARGET"))
	var parts []string // of the current segment
	length, short := 0.0, false
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(line, "#EXT-X-PART:"):
			elapsed := number(t, attribute(line, "DURATION"))
			if elapsed > limit || short {
				t.Errorf("%s: longer than %v, or behind one that is shorter than 85%% of it", line, limit)
			}
			independent := attribute(line, "INDEPENDENT") == "YES"
			if len(parts) == 0 && !independent {
				t.Errorf("%s begins a segment without a keyframe", line)
			}
			short = elapsed < 0.85*limit && !independent
			length += elapsed
			parts = append(parts, p.fetch(attribute(line, "URI")))
		case strings.HasPrefix(line, "#EXTINF:"):
			elapsed := number(t, strings.TrimSuffix(line[len("#EXTINF:"):], ","))
			if math.Round(elapsed) > target || len(parts) > 0 && math.Abs(elapsed-length) > 0.001 {
				t.Errorf("%s: the target is %v, its parts last %v", line, target, length)
			}
		case line != "" && line[0] != '#':
			if old := p.names[at]; old != "" && old != line {
				t.Errorf("segment %d was %s, and is %s now", at, old, line)
			}
			p.names[at] = line
			if whole := p.fetch(line); len(parts) > 0 && whole != strings.Join(parts, "") {
				t.Errorf("%s is %s, and its parts are %s", line, whole, parts)
			}
			at, parts, length, short = at+1, nil, 0, false
		}
	}
}

// fetch returns a file, requesting it only once.
func (p *player) fetch(name string) string {
	p.t.Helper()
	if p.seen[name] == "" {
		p.seen[name] = get(p.t, p.m, name)
	}
	return p.seen[name]
}
