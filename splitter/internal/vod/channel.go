package vod

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.yaml.in/yaml/v3"

	"weir/proxy"
	"weir/proxy/sdp"
	"weir/proxy/textfile"
	"weir/splitter/internal/live"
)

// nearFolder has the live streams of a film: /cinema/film/near/3.
const nearFolder = "near"

// splitChannel takes the path of a film's channel apart.
func splitChannel(at string) (film string, number int, ok bool) {
	folder, name := path.Split(at)
	film, ok = strings.CutSuffix(folder, "/"+nearFolder+"/")
	number, err := strconv.Atoi(name)
	return film, number, ok && err == nil && number >= 0 && strconv.Itoa(number) == name
}

// Channel returns the way to a live stream that is made of films, and what all channels have in common that viewers may go between: the
// path of their film. It is nil if a path is none. Each edge makes the same by itself.
func (t *Library) Channel(at string) (of string, way proxy.Upstream) {
	if file := t.lists[at]; file != "" {
		return at, &channelWay{path: at, open: func(ctx context.Context) (*programme, error) { return t.listed(ctx, file) }}
	}
	film, number, ok := splitChannel(at)
	if !ok || !t.HasRTSPPath(film) {
		return "", nil
	}
	return film, &channelWay{path: at, open: func(ctx context.Context) (*programme, error) { return t.staggered(ctx, film, number) }}
}

// staggered is a channel of a film near on demand.
func (t *Library) staggered(ctx context.Context, film string, number int) (*programme, error) {
	s, err := t.OpenPresentation(ctx, film)
	if err != nil {
		return nil, err
	}
	if s == nil || int64(number) >= s.channels.count || !s.channels.run() {
		return nil, &proxy.Refusal{Reason: proxy.NotFound, Err: fmt.Errorf("the film has no channel %d", number)}
	}
	if s.tape != nil { // the beginning comes while the end is played
		s.tape.punctual(number)
		p := newProgramme([]*Presentation{s.onChannel(), s.onChannel()}, s.channels.ahead(number))
		p.later = func(by time.Duration) { s.tape.later(number, by) }
		return p, nil
	}
	return newProgramme([]*Presentation{s}, s.channels.ahead(number)), nil
}

// listed is a channel of the films that a file lists. Those that cannot follow the first one are left out.
func (t *Library) listed(ctx context.Context, file string) (*programme, error) {
	paths, err := readList(file)
	if err != nil {
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("%s: %w", file, err)}
	}
	var all []*Presentation
	for _, at := range paths {
		s, err := t.OpenPresentation(ctx, at)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if err == nil {
			err = follows(all, s)
		}
		if err != nil {
			t.log.Warn("a film of a channel is left out", zap.String("file", file), zap.String("film", at), zap.Error(err))
			continue
		}
		all = append(all, s.onChannel())
	}
	if len(all) == 0 {
		return nil, &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: 5 * time.Second, Err: fmt.Errorf("%s: none of its films can be played", file)}
	}
	return newProgramme(all, 0), nil
}

// follows reports why a film, nil if there is none, cannot be on a channel behind others.
func follows(others []*Presentation, s *Presentation) error {
	switch {
	case s == nil:
		return errors.New("there is none: the list has paths of -splitter.title, which mostly have no .mp4")
	case !s.channels.run():
		return fmt.Errorf("it lasts less than %v", leastLoop)
	case len(others) > 0 && !alike(others[0].Session, s.Session):
		return fmt.Errorf("it has other tracks than the first film: %s instead of %s", tracksOf(s), tracksOf(others[0]))
	}
	return nil
}

// alike reports whether viewers of one film can go on with the other. Some encoders of AAC add that it has no second layer (SBR), which
// others leave out.
func alike(a, b *sdp.Session) bool {
	const noLayer = "56e500" // sync word 0x2b7, extension 5, and that it is not there
	plain := func(s *sdp.Session) *sdp.Session {
		all := slices.Clone(s.Media)
		for i := range all {
			all[i].Fmtp = strings.TrimSuffix(all[i].Fmtp, noLayer)
		}
		return &sdp.Session{Media: all}
	}
	return sdp.Compatible(plain(a), plain(b), false)
}

func tracksOf(s *Presentation) string {
	var all []string
	for _, m := range s.Session.Media {
		name := strings.TrimSuffix(fmt.Sprintf("%s/%d/%s", m.Encoding, m.ClockRate, m.Channels), "/")
		if _, config, ok := strings.Cut(m.Fmtp, "config="); ok { // AAC may differ in nothing else
			name += " " + config
		}
		all = append(all, name)
	}
	return strings.Join(all, " and ")
}

var errNoList = errors.New("it must have a line for each film, such as - /cinema/film")

// readList reads a list in YAML of the paths of titles. YAML knows no tabs, but editors do.
func readList(file string) (paths []string, err error) {
	text, err := textfile.ReadFile(file, textfile.SmallLimit)
	if err != nil {
		return nil, err
	}
	var page yaml.Node
	if err := yaml.Unmarshal(bytes.ReplaceAll(textfile.Clean(text), []byte("\t"), []byte(" ")), &page); err != nil {
		return nil, err
	}
	if len(page.Content) == 0 || page.Content[0].Kind != yaml.SequenceNode {
		return nil, errNoList
	}
	for _, n := range page.Content[0].Content {
		if n.Tag == "!!null" { // nothing stands behind the dash
			continue
		}
		at, err := proxy.CleanPath((&url.URL{Path: n.Value}).EscapedPath())
		if err != nil || !strings.HasPrefix(n.Value, "/") {
			return nil, fmt.Errorf("line %d is not the path of a title, such as - /cinema/film", n.Line)
		}
		paths = append(paths, at)
	}
	if paths == nil {
		return nil, errNoList
	}
	return paths, nil
}

// A channelWay is an Upstream that has one live stream.
type channelWay struct {
	path string
	open func(context.Context) (*programme, error)
	runs atomic.Pointer[programme] // that was opened last
}

// Origin is what stands for the origin of films in the status.
const ChannelOrigin = "films"

// Place is where the channel is in the film that it shows; 0 before it was opened.
func (w *channelWay) Offset(now time.Time) time.Duration {
	p := w.runs.Load()
	if p == nil {
		return 0
	}
	_, place := p.at(now)
	return place
}

// RoundTrip implements http.RoundTripper.
func (*channelWay) RoundTrip(*http.Request) (*http.Response, error) {
	return nil, &proxy.Refusal{Reason: proxy.NoOrigin}
}

// DialRTSP implements proxy.Upstream.
func (w *channelWay) DialRTSP(context.Context, proxy.DialRequest) (*proxy.Link, error) {
	return &proxy.Link{Conn: channelConn{way: w}, URL: &url.URL{Scheme: "film", Path: w.path}, Origin: ChannelOrigin, Fail: func(error) {}}, nil
}

// A channelConn opens a channel, and can do nothing else but be closed.
type channelConn struct {
	net.Conn
	way *channelWay
}

var _ live.Opener = channelConn{}

// Close implements net.Conn.
func (channelConn) Close() error { return nil }

// Open implements sources.Opener.
func (c channelConn) Open(ctx context.Context) (live.Source, error) {
	p, err := c.way.open(ctx)
	if err != nil {
		return nil, err
	}
	c.way.runs.Store(p)
	return p, nil
}
