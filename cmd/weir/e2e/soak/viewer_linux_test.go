//go:build e2e

package soak

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/cmd/weir/internal/command/load/rtcclient"
	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/protocol/rtspclient"
)

type viewerKind string

const (
	liveRTSP viewerKind = "rtsp"
	liveRTMP viewerKind = "rtmp"
	liveFLV  viewerKind = "flv"
	liveTS   viewerKind = "ts"
	liveMP4  viewerKind = "mp4"
	liveSRT  viewerKind = "srt"
	liveHLS  viewerKind = "hls"
	lowHLS   viewerKind = "llhls"
	whep     viewerKind = "whep"
	pastTS   viewerKind = "pastts"
	pastHLS  viewerKind = "pasthls"
	pastRTSP viewerKind = "pastrtsp"
	clip     viewerKind = "clip"

	// These have findings too.
	platform  viewerKind = "platform"
	publisher viewerKind = "publisher"
	server    viewerKind = "server"
	operator  viewerKind = "operator"
)

var (
	tcpKinds  = []viewerKind{liveRTSP, liveRTMP, liveFLV, liveTS, liveMP4}
	liveKinds = append([]viewerKind{liveSRT, liveHLS, lowHLS, whep}, tcpKinds...)
	pastKinds = []viewerKind{pastTS, pastHLS, pastRTSP}
)

type habit string

const (
	steady habit = ""
	churn  habit = "churn" // leaves after some seconds
	slow   habit = "slow"  // reads at less than half the stream's rate
	stall  habit = "stall" // stops reading for some seconds
	roam   habit = "roam"  // sends each HLS request to any edge
)

const (
	forever  = 1000 * time.Hour
	behind   = 15 * time.Second // where viewers of the past start
	patience = 40 * time.Second // of a viewer without video; longer than -splitter.reconnect-timeout
)

// A viewer reconnects whenever its session ends.
type viewer struct {
	stream *stream
	kind   viewerKind
	edge   *edge // nil for a server
	habit  habit
}

func (v viewer) isPast() bool { return v.kind == clip || slices.Contains(pastKinds, v.kind) }
func (v viewer) isHLS() bool  { return strings.HasSuffix(string(v.kind), "hls") }
func (v viewer) lags() bool   { return v.habit == slow || v.habit == stall }

// buffer is how much longer than a continuous viewer v may wait: for a segment, and for its next reload.
func (v viewer) buffer() time.Duration {
	if v.isHLS() || v.isPast() {
		return 2 * segment
	}
	return 0
}

// kinds returns the kinds of live viewers that can play s.
func (s *stream) kinds() []viewerKind {
	switch s.source() {
	case cached:
		return []viewerKind{liveHLS}
	case relayed:
		return []viewerKind{liveRTSP}
	case endless:
		return []viewerKind{liveFLV}
	}
	return liveKinds
}

func pick[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

// audience returns the viewers that specs lists for each stream, or seeded ones.
func (b *testbed) audience(specs string) (all []viewer) {
	r := newRand(0)
	for _, s := range b.streams {
		switch {
		case s.isMember:
		case specs == "":
			all = append(all, b.seededViewers(s, r)...)
		default:
			all = append(all, b.listedViewers(s, specs)...)
		}
	}
	return all
}

func (b *testbed) listedViewers(s *stream, specs string) (all []viewer) {
	for spec := range strings.SplitSeq(specs, ",") {
		text, option, _ := strings.Cut(spec, ":")
		kind, e := b.cutEdge(text)
		v := viewer{s, viewerKind(kind), e, habit(option)}
		isKnown := v.isPast() || slices.Contains(liveKinds, v.kind)
		if !isKnown || !slices.Contains([]habit{steady, churn, slow, stall, roam}, v.habit) {
			b.t.Fatalf("viewer %q: unknown kind or habit", spec)
		}
		if slices.Contains(s.kinds(), v.kind) || v.isPast() && s.isRecorded {
			all = append(all, v)
		}
	}
	return all
}

func (b *testbed) seededViewers(s *stream, r *rand.Rand) (all []viewer) {
	first := r.IntN(len(pastKinds))
	for i, e := range b.edges {
		all = append(all, viewer{s, pick(r, s.kinds()...), e, steady})
		if s.isRecorded {
			all = append(all, viewer{s, pastKinds[(first+i)%len(pastKinds)], e, steady})
		}
	}
	if slices.Contains(s.kinds(), liveHLS) {
		all = append(all, viewer{s, liveHLS, pick(r, b.edges...), pick(r, steady, roam)})
	}
	if s.isFat {
		for _, kind := range tcpKinds {
			all = append(all, viewer{s, kind, pick(r, b.edges...), pick(r, slow, stall)})
		}
	}
	return append(all, viewer{s, pick(r, s.kinds()...), pick(r, b.edges...), churn})
}

func (b *testbed) keepWatching(v viewer, r *rand.Rand) {
	upTo := func(d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d))) }
	wait := upTo(segment)
	if v.isPast() {
		wait += behind
	}
	for ; proxy.Sleep(b.playing, wait); wait = retryDelay + upTo(retryDelay) {
		life := forever
		if v.habit == churn {
			life = segment + upTo(20*time.Second)
		}
		if v.edge.isUp.Load() {
			b.watch(v, life, (*session).play)
		}
	}
}

// A session is one connection of a viewer.
type session struct {
	*checker
	bed *testbed
	ctx context.Context
}

// watch runs a session until play returns, or until its life is over.
func (b *testbed) watch(v viewer, life time.Duration, play func(*session) error) {
	ctx, leave := context.WithCancel(b.playing)
	s := &session{&checker{viewer: v, journal: b.journal, born: b.now()}, b, ctx}
	if v.edge != nil {
		s.process = v.edge.current.Load()
	}
	var supervisor sync.WaitGroup
	defer supervisor.Wait()
	defer leave()
	defer s.recoverCorrupt()
	supervisor.Go(func() {
		defer leave()
		s.supervise(life)
	})
	err := play(s)
	switch frames, silence := s.progress(); {
	case ctx.Err() != nil:
		if silence > maxPause+maxStart+v.buffer() {
			s.note(stuck, silence, "connected without video")
		}
	case frames == 0:
		s.note(refused, silence, fmt.Sprint(err))
	case v.kind != clip || err != nil:
		s.note(disconnect, silence, fmt.Sprint(err))
	}
}

// supervise returns when the viewer should leave. Unless it is stuck, it stays through a pause to measure it.
func (s *session) supervise(life time.Duration) {
	for proxy.Sleep(s.ctx, time.Second) {
		frames, silence := s.progress()
		isPlaying := frames > 0 && silence < maxPause
		if silence > patience || isPlaying && s.bed.now() > s.born+life {
			return
		}
	}
}

// url returns the URL of the stream with a suffix.
func (s *session) url(scheme, port, suffix string) *url.URL {
	query := "token=" + s.bed.viewToken
	if s.kind == clip {
		const margin = 3 * segment
		length := min(s.bed.now()-behind, window-margin) - margin
		query += fmt.Sprintf("&utc=%d&duration=%d", time.Now().Add(-margin-length).Unix(), length/time.Second)
	} else if s.isPast() {
		query += fmt.Sprint("&utc=", time.Now().Add(-behind).Unix())
	}
	return &url.URL{Scheme: scheme, Host: s.edge.host + port, Path: s.stream.path + suffix, RawQuery: query}
}

func (s *session) play() error {
	switch s.kind {
	case liveRTSP, pastRTSP:
		return s.playRTSP()
	case liveRTMP:
		return s.playRTMP()
	case liveSRT:
		return s.playSRT()
	case whep:
		return s.playWHEP()
	case liveFLV:
		return s.playHTTP(".flv", s.readFLVFile)
	case liveTS, pastTS:
		return s.playHTTP(".ts", newTSDemuxer(s.checker).read)
	case clip:
		return s.playHTTP("/clip.ts", newTSDemuxer(s.checker).read)
	case liveMP4:
		return s.playHTTP("/live.mp4", (&mp4Demuxer{checker: s.checker}).read)
	}
	return s.playHLS()
}

func (s *session) playRTSP() error {
	d := &rtpDemuxer{checker: s.checker}
	c, err := rtspclient.Open(s.ctx, rtspclient.Options{
		URL: s.url("rtsp", harness.RTSPPort, "").String(), Timeout: handshakeTimeout, Dial: s.dial,
		OnPacket: d.checkRTP, OnRTCP: d.checkRTCP,
	})
	if err != nil {
		return err
	}
	return c.Run(s.ctx)
}

func (s *session) playRTMP() error {
	u := s.url("rtmp", harness.RTMPPort, "")
	conn, err := s.dial(s.ctx, "tcp", u.Host)
	if err != nil {
		return err
	}
	c := newRTMPConn(conn)
	if err := c.open("play", u.RequestURI()); err != nil {
		return err
	}
	return s.readFLV(c.readTag)
}

func (s *session) playSRT() error {
	conn, err := dialSRT(s.ctx, s.edge, "read:"+s.stream.path[1:]+":token="+s.bed.viewToken)
	if err != nil {
		return err
	}
	return newTSDemuxer(s.checker).read(conn)
}

func (s *session) playWHEP() error {
	d := &rtpDemuxer{checker: s.checker}
	c, err := rtcclient.Offer(s.ctx, rtcclient.Options{
		URL: s.url("http", harness.HTTPPort, "/whep").String(), HTTP: oneShotClient, Network: "udp",
		OnPacket: func(_, pkt []byte) {
			if rtp.Valid(pkt) && !rtp.IsRTCP(pkt) {
				d.checkRTP(int(video), pkt)
			}
		},
	})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.Connect(s.ctx); err != nil {
		return err
	}
	// The client has no consent checks that time out (RFC 7675), and would not notice a killed edge.
	for proxy.Sleep(s.ctx, time.Second) && c.Context().Err() == nil {
		if _, silence := s.progress(); silence > maxPause && s.process.hasExited() {
			return errors.New("the process has exited")
		}
	}
	return context.Cause(c.Context())
}

func (s *session) playHTTP(suffix string, read func(io.Reader) error) error {
	client := &http.Client{Transport: &http.Transport{DialContext: s.dial}}
	body, err := s.get(client, s.url("http", harness.HTTPPort, suffix))
	if err != nil {
		return err
	}
	defer body.Close()
	return read(bufio.NewReader(body))
}

func (s *session) get(client *http.Client, u *url.URL) (io.ReadCloser, error) {
	res, err := client.Do((&http.Request{URL: u}).WithContext(s.ctx))
	if err != nil {
		return nil, fmt.Errorf("%s%s: %w", u.Host, u.Path, errors.Unwrap(err))
	}
	if res.StatusCode != http.StatusOK {
		defer res.Body.Close()
		text, _ := io.ReadAll(res.Body)
		return nil, fmt.Errorf("%s%s: %d %.200s", u.Host, u.Path, res.StatusCode, text)
	}
	return res.Body, nil
}

// dial returns a connection that lasts as long as the session, and reads as the viewer's habit says.
func (s *session) dial(_ context.Context, _, addr string) (net.Conn, error) {
	conn, err := dial(s.ctx, addr)
	if err != nil || !s.lags() {
		return conn, err
	}
	return &laggingConn{Conn: conn, session: s, resumed: time.Now()}, conn.(*net.TCPConn).SetReadBuffer(64 << 10)
}

type laggingConn struct {
	net.Conn
	session *session
	resumed time.Time
	stalls  int
}

func (c *laggingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if s := c.session; s.habit == slow {
		proxy.Sleep(s.ctx, period[video]*3/2*time.Duration(n)/time.Duration(s.stream.frameSize))
	} else if time.Since(c.resumed) > 5*time.Second {
		seconds := []time.Duration{1, 4, 2, 4, 3, 25}
		proxy.Sleep(s.ctx, seconds[c.stalls%len(seconds)]*time.Second)
		c.resumed, c.stalls = time.Now(), c.stalls+1
	}
	return n, err
}
