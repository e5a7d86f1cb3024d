package vod

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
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
	"weir/proxy/config/pathrule"
	"weir/proxy/format/sdp"
	"weir/proxy/sys/textfile"
	"weir/splitter/internal/live"
)

// channelDir is the path element before the number of a near-VOD channel, as in /cinema/alien/near/3.
const channelDir = "near"

// splitChannelPath splits the path of a near-VOD channel into the asset's path and the channel number.
func splitChannelPath(at string) (assetPath string, number int, ok bool) {
	dir, name := path.Split(at)
	assetPath, ok = strings.CutSuffix(dir, "/"+channelDir+"/")
	if !ok {
		return "", 0, false
	}
	number, err := strconv.Atoi(name)
	return assetPath, number, err == nil && number >= 0 && strconv.Itoa(number) == name
}

// Channel returns the upstream of the near-VOD or linear channel at a path, or nil if the path names none. The first
// result identifies the group of channels that a viewer may switch between: for near-VOD, it is the asset's path. Every
// edge generates its channels locally.
func (l *Library) Channel(at string) (of string, upstream proxy.Upstream) {
	if file := l.channelFiles[at]; file != "" {
		return at, &channelUpstream{path: at, open: func(ctx context.Context) (*playoutSource, error) {
			return l.linearSchedule(ctx, file)
		}}
	}
	assetPath, number, ok := splitChannelPath(at)
	if !ok || !l.HasRTSPPath(assetPath) {
		return "", nil
	}
	return assetPath, &channelUpstream{path: at, open: func(ctx context.Context) (*playoutSource, error) {
		return l.nvodSchedule(ctx, assetPath, number)
	}}
}

// LoopOf returns the path of a channel that loops the asset at a path. It returns any other path unchanged.
func (l *Library) LoopOf(at string) string {
	if _, upstream := l.Channel(at); upstream != nil || !l.HasRTSPPath(at) {
		return at
	}
	return path.Join(at, channelDir, "0")
}

// LinearChannels returns the paths of the linear channels, sorted.
func (l *Library) LinearChannels() []string { return slices.Sorted(maps.Keys(l.channelFiles)) }

// SkippedAssets returns an error for each asset that the linear channel at path left out when it last started.
func (l *Library) SkippedAssets(path string) []error {
	stored, _ := l.skipped.Load(l.channelFiles[path])
	skipped, _ := stored.([]error)
	return skipped
}

// nvodSchedule returns the schedule of one near-VOD channel of an asset.
func (l *Library) nvodSchedule(ctx context.Context, assetPath string, number int) (*playoutSource, error) {
	p, err := l.OpenPresentation(ctx, assetPath)
	if err != nil {
		return nil, err
	}
	if p == nil || int64(number) >= p.carousel.count || !p.carousel.canLoop() {
		return nil, &proxy.Refusal{
			Reason: proxy.NotFound, Err: fmt.Errorf("the asset has no near-VOD channel %d", number),
		}
	}
	if p.recording != nil { // two readers: the start is fetched while the end plays
		p.recording.resetDelay(number)
		sched := newSchedule([]*Presentation{p.forChannel(), p.forChannel()}, p.carousel.lead(number))
		sched.onDelay = func(by time.Duration) { p.recording.addDelay(number, by) }
		return sched, nil
	}
	return newSchedule([]*Presentation{p}, p.carousel.lead(number)), nil
}

// linearSchedule returns a source that loops the assets listed in a linear channel's file. It skips assets that cannot
// play after the first one.
func (l *Library) linearSchedule(ctx context.Context, file string) (*playoutSource, error) {
	paths, err := readChannelList(file)
	if err != nil {
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: fmt.Errorf("%s: %w", file, err)}
	}
	var all []*Presentation
	var skipped []error
	for _, at := range paths {
		p, err := l.OpenPresentation(ctx, at)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if err == nil {
			err = checkSchedulable(all, p)
		}
		if err != nil {
			l.log.Warn("skipping a VOD asset in a linear channel", zap.String("file", file),
				zap.String("film", at), zap.Error(err))
			skipped = append(skipped, fmt.Errorf("%s: %w", at, err))
			continue
		}
		all = append(all, p.forChannel())
	}
	l.skipped.Store(file, skipped)
	if len(all) == 0 {
		return nil, &proxy.Refusal{
			Reason: proxy.OriginDown, RetryAfter: 5 * time.Second,
			Err: fmt.Errorf("%s: none of the listed assets is playable", file),
		}
	}
	return newSchedule(all, 0), nil
}

// checkSchedulable returns an error if asset p cannot play after the assets in others on a linear channel. A nil p
// means that the asset was not found.
func checkSchedulable(others []*Presentation, p *Presentation) error {
	switch {
	case p == nil:
		return errors.New("asset not found; list paths of -vod, which usually omit .mp4")
	case !p.carousel.canLoop():
		return fmt.Errorf("the asset is shorter than %v", minLoopDuration)
	case len(others) > 0 && !sdp.Compatible(others[0].Session, p.Session, false):
		return fmt.Errorf("the tracks differ from those of the first asset: %s instead of %s", describeTracks(p),
			describeTracks(others[0]))
	}
	return nil
}

func describeTracks(p *Presentation) string {
	var all []string
	for _, m := range p.Session.Media {
		name := strings.TrimSuffix(fmt.Sprintf("%s/%d/%s", m.Encoding, m.ClockRate, m.Channels), "/")
		if _, config, ok := strings.Cut(m.Fmtp, "config="); ok { // two AAC tracks may differ only in this
			name += " " + config
		}
		all = append(all, name)
	}
	return strings.Join(all, " and ")
}

var errNotAList = errors.New("must be a YAML list of asset paths, such as - /vod/movie")

// readChannelList returns the asset paths of a channel. list names a file, or is #asset=PATH,asset=PATH.
func readChannelList(list string) (paths []string, err error) {
	if !strings.HasPrefix(list, "#asset=") {
		return readChannelFile(list)
	}
	err = channelOptions(&paths).Apply(assetCommas.Replace(list[1:]))
	return paths, err
}

// assetCommas escapes the commas that are part of an asset's path.
var assetCommas = strings.NewReplacer(",asset=", ",asset=", ",", "%2C")

func channelOptions(paths *[]string) pathrule.Options {
	add := func(text string) error {
		at, ok := cleanAssetPath(text)
		if !ok {
			return fmt.Errorf("number %d is not a path, such as /vod/movie", len(*paths)+1)
		}
		*paths = append(*paths, at)
		return nil
	}
	return pathrule.Options{{Name: "asset", Key: "assets", Kind: pathrule.List, Value: pathrule.Func(add)}}
}

func cleanAssetPath(text string) (at string, ok bool) {
	at, err := proxy.CleanPath((&url.URL{Path: text}).EscapedPath())
	return at, err == nil && strings.HasPrefix(text, "/")
}

// readChannelFile reads a YAML list of asset paths. It accepts tabs, which YAML forbids but editors insert.
func readChannelFile(file string) (paths []string, err error) {
	text, err := textfile.ReadFile(file, textfile.SmallLimit)
	if err != nil {
		return nil, err
	}
	var doc yaml.Node
	if err := yaml.Unmarshal(bytes.ReplaceAll(textfile.Clean(text), []byte("\t"), []byte(" ")), &doc); err != nil {
		return nil, err
	}
	if len(doc.Content) == 0 || doc.Content[0].Kind != yaml.SequenceNode {
		return nil, errNotAList
	}
	for _, n := range doc.Content[0].Content {
		if n.Tag == "!!null" { // an empty list item
			continue
		}
		at, ok := cleanAssetPath(n.Value)
		if !ok {
			return nil, fmt.Errorf("line %d is not an asset path, such as - /vod/movie", n.Line)
		}
		paths = append(paths, at)
	}
	if paths == nil {
		return nil, errNotAList
	}
	return paths, nil
}

// A channelUpstream is a proxy.Upstream whose only stream is one channel.
type channelUpstream struct {
	path    string
	open    func(context.Context) (*playoutSource, error)
	current atomic.Pointer[playoutSource] // the most recently opened schedule
}

// ChannelOrigin is the origin name that Weir's status output shows for VOD assets and their channels.
const ChannelOrigin = "films"

// Offset returns the channel's position in the asset that is playing, or 0 if the channel was never opened.
func (u *channelUpstream) Offset(now time.Time) time.Duration {
	p := u.current.Load()
	if p == nil {
		return 0
	}
	_, offset := p.position(now)
	return offset
}

// Fetch implements proxy.Upstream.
func (*channelUpstream) Fetch(*http.Request, proxy.FetchOptions) (*http.Response, error) {
	return nil, &proxy.Refusal{Reason: proxy.NoOrigin}
}

// DialRTSP implements proxy.Upstream.
func (u *channelUpstream) DialRTSP(context.Context, proxy.DialRequest) (*proxy.Link, error) {
	return &proxy.Link{
		Conn: placeholderChannelConn{upstream: u}, URL: &url.URL{Scheme: "film", Path: u.path}, Origin: ChannelOrigin,
		Fail: func(error) {},
	}, nil
}

// A placeholderChannelConn is a net.Conn that opens a channel as a source. Its only usable net.Conn method is Close.
type placeholderChannelConn struct {
	net.Conn
	upstream *channelUpstream
}

var _ live.InProcessSourceOpener = placeholderChannelConn{}

// Close implements net.Conn.
func (placeholderChannelConn) Close() error { return nil }

// Open implements live.InProcessSourceOpener.
func (c placeholderChannelConn) Open(ctx context.Context) (live.Source, error) {
	p, err := c.upstream.open(ctx)
	if err != nil {
		return nil, err
	}
	c.upstream.current.Store(p)
	return p, nil
}
