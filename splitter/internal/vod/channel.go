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
const channelDir = "near"

// splitChannel takes the path of a film's channel apart.
func splitChannelPath(at string) (item string, number int, ok bool) {
	dir, name := path.Split(at)
	item, ok = strings.CutSuffix(dir, "/"+channelDir+"/")
	number, err := strconv.Atoi(name)
	return item, number, ok && err == nil && number >= 0 && strconv.Itoa(number) == name
}

// Channel returns the way to a live stream that is made of films, and what all channels have in common that viewers may go between: the
// path of their film. It is nil if a path is none. Each edge makes the same by itself.
func (l *Library) Channel(at string) (of string, upstream proxy.Upstream) {
	if file := l.channelFiles[at]; file != "" {
		return at, &channelUpstream{path: at, open: func(ctx context.Context) (*schedule, error) { return l.linearSchedule(ctx, file) }}
	}
	item, number, ok := splitChannelPath(at)
	if !ok || !l.HasRTSPPath(item) {
		return "", nil
	}
	return item, &channelUpstream{path: at, open: func(ctx context.Context) (*schedule, error) { return l.nvodSchedule(ctx, item, number) }}
}

// staggered is a channel of a film near on demand.
func (l *Library) nvodSchedule(ctx context.Context, item string, number int) (*schedule, error) {
	s, err := l.OpenPresentation(ctx, item)
	if err != nil {
		return nil, err
	}
	if s == nil || int64(number) >= s.carousel.count || !s.carousel.canLoop() {
		return nil, &proxy.Refusal{Reason: proxy.NotFound, Err: fmt.Errorf("the film has no channel %d", number)}
	}
	if s.recording != nil { // the beginning comes while the end is played
		s.recording.resetDelay(number)
		p := newSchedule([]*Presentation{s.forChannel(), s.forChannel()}, s.carousel.lead(number))
		p.onDelay = func(by time.Duration) { s.recording.addDelay(number, by) }
		return p, nil
	}
	return newSchedule([]*Presentation{s}, s.carousel.lead(number)), nil
}

// listed is a channel of the films that a file lists. Those that cannot follow the first one are left out.
func (l *Library) linearSchedule(ctx context.Context, file string) (*schedule, error) {
	paths, err := readChannelFile(file)
	if err != nil {
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("%s: %w", file, err)}
	}
	var all []*Presentation
	for _, at := range paths {
		s, err := l.OpenPresentation(ctx, at)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if err == nil {
			err = checkSchedulable(all, s)
		}
		if err != nil {
			l.log.Warn("a film of a channel is left out", zap.String("file", file), zap.String("film", at), zap.Error(err))
			continue
		}
		all = append(all, s.forChannel())
	}
	if len(all) == 0 {
		return nil, &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: 5 * time.Second, Err: fmt.Errorf("%s: none of its films can be played", file)}
	}
	return newSchedule(all, 0), nil
}

// follows reports why a film, nil if there is none, cannot be on a channel behind others.
func checkSchedulable(others []*Presentation, p *Presentation) error {
	switch {
	case p == nil:
		return errors.New("there is none: the list has paths of -splitter.title, which mostly have no .mp4")
	case !p.carousel.canLoop():
		return fmt.Errorf("it lasts less than %v", minLoopDuration)
	case len(others) > 0 && !haveSameTracks(others[0].Session, p.Session):
		return fmt.Errorf("it has other tracks than the first film: %s instead of %s", describeTracks(p), describeTracks(others[0]))
	}
	return nil
}

// alike reports whether viewers of one film can go on with the other. Some encoders of AAC add that it has no second layer (SBR), which
// others leave out.
func haveSameTracks(a, b *sdp.Session) bool {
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

func describeTracks(p *Presentation) string {
	var all []string
	for _, m := range p.Session.Media {
		name := strings.TrimSuffix(fmt.Sprintf("%s/%d/%s", m.Encoding, m.ClockRate, m.Channels), "/")
		if _, config, ok := strings.Cut(m.Fmtp, "config="); ok { // AAC may differ in nothing else
			name += " " + config
		}
		all = append(all, name)
	}
	return strings.Join(all, " and ")
}

var errNotAList = errors.New("it must have a line for each film, such as - /cinema/film")

// readList reads a list in YAML of the paths of titles. YAML knows no tabs, but editors do.
func readChannelFile(file string) (paths []string, err error) {
	text, err := textfile.ReadFile(file, textfile.SmallLimit)
	if err != nil {
		return nil, err
	}
	var page yaml.Node
	if err := yaml.Unmarshal(bytes.ReplaceAll(textfile.Clean(text), []byte("\t"), []byte(" ")), &page); err != nil {
		return nil, err
	}
	if len(page.Content) == 0 || page.Content[0].Kind != yaml.SequenceNode {
		return nil, errNotAList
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
		return nil, errNotAList
	}
	return paths, nil
}

// A channelWay is an Upstream that has one live stream.
type channelUpstream struct {
	path    string
	open    func(context.Context) (*schedule, error)
	current atomic.Pointer[schedule] // that was opened last
}

// Origin is what stands for the origin of films in the status.
const ChannelOrigin = "films"

// Place is where the channel is in the film that it shows; 0 before it was opened.
func (u *channelUpstream) Offset(now time.Time) time.Duration {
	p := u.current.Load()
	if p == nil {
		return 0
	}
	_, offset := p.position(now)
	return offset
}

// RoundTrip implements http.RoundTripper.
func (*channelUpstream) RoundTrip(*http.Request) (*http.Response, error) {
	return nil, &proxy.Refusal{Reason: proxy.NoOrigin}
}

// DialRTSP implements proxy.Upstream.
func (u *channelUpstream) DialRTSP(context.Context, proxy.DialRequest) (*proxy.Link, error) {
	return &proxy.Link{Conn: channelConn{upstream: u}, URL: &url.URL{Scheme: "film", Path: u.path}, Origin: ChannelOrigin, Fail: func(error) {}}, nil
}

// A channelConn opens a channel, and can do nothing else but be closed.
type channelConn struct {
	net.Conn
	upstream *channelUpstream
}

var _ live.Opener = channelConn{}

// Close implements net.Conn.
func (channelConn) Close() error { return nil }

// Open implements sources.Opener.
func (c channelConn) Open(ctx context.Context) (live.Source, error) {
	p, err := c.upstream.open(ctx)
	if err != nil {
		return nil, err
	}
	c.upstream.current.Store(p)
	return p, nil
}
