package rtmp

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/sys/textfile"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/backlog"
	"weir/splitter/internal/output/push"
	"weir/splitter/internal/output/remux"
	"weir/splitter/internal/transport/netio"
)

const (
	// pushTimeout is how long a server may take to accept a push, and then each write.
	pushTimeout = 15 * time.Second
	// maxPushDelay is the longest pause between attempts. A push that has lasted this long starts over without one.
	maxPushDelay = 15 * time.Second
	// conversionInterval is how often a push that lacks converted audio checks for it.
	conversionInterval = 2 * time.Second
	// chunkOverhead is by how many bytes the chunks of most bursts exceed their tags at most.
	chunkOverhead = 256
)

// A pushTarget is an RTMP server to which a stream is published.
type pushTarget struct {
	url   *url.URL
	tls   *tls.Config   // nil for rtmp://
	delay time.Duration // before the next attempt

	audio       live.AudioChoice // "" lets the server decide
	addsSilence bool
}

// ParsePush implements push.ParseFunc for rtmp:// and rtmps://.
func ParsePush(u *url.URL, options string) (push.Target, error) {
	t := &pushTarget{url: u}
	if app, _ := splitURL(u); u.Hostname() == "" || app == "" {
		return nil, fmt.Errorf("must be PATH=%s://HOST/APP/KEY", u.Scheme)
	}
	if proxy.Schemes[u.Scheme].TLS {
		t.tls = &tls.Config{ServerName: u.Hostname(), MinVersion: tls.VersionTLS12}
	}
	if err := t.options().Apply(options); err != nil {
		return nil, err
	}
	return t, nil
}

// PushOptions returns the options that ParsePush accepts.
func PushOptions() pathrule.Options { return new(pushTarget).options() }

func (t *pushTarget) options() pathrule.Options {
	return pathrule.Options{
		{Name: "audio", Value: pathrule.Func(t.setAudio), Arg: "aac|original", Help: "RTMP"},
		{Name: "silence", Kind: pathrule.Switch, Value: pathrule.Bool(&t.addsSilence), Help: "RTMP"},
		{Name: "ca", Value: pathrule.Func(t.trust), Arg: "FILE", Help: "RTMPS"},
	}.LastWins()
}

func (t *pushTarget) setAudio(value string) error {
	t.audio = live.AudioChoice("audio=" + value)
	if t.audio != live.AudioAAC && t.audio != live.AudioOriginal {
		return errors.New("must be aac or original")
	}
	return nil
}

func (t *pushTarget) trust(file string) error {
	if t.tls == nil {
		return errors.New("only for rtmps://")
	}
	pem, err := textfile.ReadFile(file, textfile.SmallLimit)
	t.tls.RootCAs = x509.NewCertPool()
	if err == nil && !t.tls.RootCAs.AppendCertsFromPEM(pem) {
		return errors.New("the file contains no PEM certificate")
	}
	return err
}

// String implements push.Target. It leaves out the whole path, since the key may be anywhere in it.
func (t *pushTarget) String() string { return t.url.Scheme + "://" + t.url.Host }

// Secret implements push.Target.
func (t *pushTarget) Secret() (string, bool) { return t.url.RequestURI(), true }

// Send implements push.Target.
func (t *pushTarget) Send(ctx context.Context, f *live.Feed, p *push.Push) error {
	if !proxy.Sleep(ctx, t.delay) {
		return nil
	}
	began := time.Now()
	err := t.sendFeed(ctx, f, p)
	if t.delay = min(2*t.delay+time.Second/2, maxPushDelay); ctx.Err() != nil || time.Since(began) > 2*maxPushDelay {
		t.delay = 0
	}
	return err
}

func (t *pushTarget) sendFeed(ctx context.Context, f *live.Feed, p *push.Push) error {
	out, err := openPackager(ctx, f, t.audio)
	if err != nil {
		return err
	}
	from := &sender{feed: f, push: p, out: out, audio: t.audio, addsSilence: t.addsSilence}
	defer from.close()
	for to := newEndpoint(t.url, t.tls); ; {
		c, err := dialPush(ctx, to)
		if err != nil {
			return err
		}
		tcURL, err := from.sendTo(ctx, c)
		if !errors.Is(err, push.ErrMoved) {
			return err
		}
		p.Log.Info("a push reconnects, as its server has asked or to change its audio")
		to = c.endpoint
		if err := to.redirect(tcURL); err != nil {
			p.Warn(err)
			to = newEndpoint(t.url, t.tls)
		}
	}
}

// A sender sends a feed on the successive connections of a push.
type sender struct {
	feed *live.Feed
	push *push.Push
	out  output

	audio       live.AudioChoice // "" lets the server decide
	addsSilence bool
	isToOrigin  bool
	mustMove    func() bool    // see push.OriginSession; may be nil
	data        *flv.DataRelay // nil unless the server is an origin
}

func (s *sender) close() { s.out.Leave() }

// sendTo chooses the audio for a server that has accepted the stream, and then calls client.push. It logs details.
func (s *sender) sendTo(ctx context.Context, c *client, details ...zap.Field) (tcURL string, err error) {
	if s.audio == "" && !c.takes(trackOf(s.out.Packager, media.Audio).Codec) {
		s.audio = live.AudioAAC
	}
	f, choice := s.feed, string(s.audio)
	if chosen, _ := remux.FLV.In(f, choice); chosen != s.out.PackagerOutput {
		next, err := openPackager(ctx, f, s.audio)
		if err != nil {
			c.Close()
			return "", err
		}
		s.out.Leave()
		s.out = next
	}
	s.push.Started(details...)
	stream := &outgoing{
		Packager: s.out.Packager, push: s.push, takesAnyVideo: s.isToOrigin || c.isWeir(), mustMove: s.mustMove,
	}
	if s.isToOrigin {
		stream.fanout, stream.data = c.useFanout(s.out.Viewers), s.data
	}
	tracks, unconverted := s.out.Select(), remux.FLV.ConversionErr(f, choice)
	if !s.isToOrigin || unconverted != nil { // an origin needs no audio
		stream.checkCodecs(tracks.Warning(), unconverted, s.addsSilence)
	}
	if unconverted != nil && f.Converters().IsEnabled() {
		stream.canConvert = func() bool { return remux.FLV.ConversionErr(f, choice) == nil }
	}
	return c.push(ctx, stream)
}

func openPackager(ctx context.Context, f *live.Feed, audio live.AudioChoice) (remux.Share[*flv.Packager], error) {
	f.WaitElementary(ctx)
	chosen, _ := remux.FLV.In(f, string(audio))
	out, _, err := remux.Open(ctx, chosen, (*flv.Packager).Start)
	return out, err
}

// dialPush returns a connection on which the server has accepted the stream.
func dialPush(ctx context.Context, to endpoint) (*client, error) {
	ctx, cancel := context.WithTimeout(ctx, pushTimeout)
	defer cancel()
	nc, err := (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(to.hostPort()))
	if err != nil {
		return nil, err
	}
	c, err := connect(ctx, nc, to)
	if err != nil {
		return nil, err
	}
	if err := c.publish(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// push sends a stream, and closes the connection. After a reconnect request, it returns push.ErrMoved before the next
// keyframe, and the tcUrl of the request if that has one.
func (c *client) push(ctx context.Context, from *outgoing) (tcURL string, err error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer c.Close()
	sending, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(sending, func() { c.Close() })()
	reconnect := make(chan string, 1)
	wg.Go(func() {
		defer proxy.Recover(from.push.Log, proxy.ScopePackager, cancel)
		cancel(cause(ctx, c.readWhilePushing(reconnect)))
	})
	wg.Go(func() {
		for from.canConvert != nil && proxy.Sleep(sending, conversionInterval) {
			if from.canConvert() { // servers take no change of codec within a connection
				proxy.TrySend(reconnect, "")
			}
		}
	})
	err = c.sendBursts(sending, from, func() bool {
		if from.mustMove != nil && from.mustMove() {
			proxy.TrySend(reconnect, "")
		}
		return len(reconnect) > 0
	})
	if errors.Is(err, push.ErrMoved) {
		return <-reconnect, push.ErrMoved
	}
	return "", cause(sending, err)
}

// readWhilePushing responds to the server until that ends the stream. It passes on the first reconnect request.
func (c *client) readWhilePushing(reconnect chan<- string) error {
	for {
		r, err := c.await(func(command) bool { return false })
		if r.field(1, "code") != codeReconnect {
			return err
		}
		proxy.TrySend(reconnect, r.field(1, "tcUrl"))
	}
}

// sendBursts sends a stream from its last keyframe on. Its times start at 0, which some platforms expect. Once
// mustMove reports true, it returns push.ErrMoved at the burst with which a new connection would start.
func (c *client) sendBursts(ctx context.Context, from *outgoing, mustMove func() bool) error {
	var config *flv.Config
	var start uint32
	var buf []byte
	write := withData(from.data, func(t flv.Tag) { buf = appendChunks(buf, t, c.stream, c.chunkSize) })
	ordered := interleaver{write: write}
	if from.fanout != nil && len(from.Tracks()) > 1 {
		write = ordered.add
	}
	if from.isSilenced {
		write = flv.WithSilence(write)
	}
	add := func(t flv.Tag) {
		t.Time -= start
		if t.Type == flv.Data || -t.Time < 10_000 { // audio may be slightly older than the first keyframe
			t.Time = 0
		}
		from.checkGOP(t)
		write(t)
	}
	v := netio.ChainViewer[*flv.Burst]{Skip: from.Skip, Meter: from}
	send := c.writeBurst
	if from.fanout != nil {
		v.Group, v.Conn, send = from.fanout.group, &from.fanout.conn, from.fanout.send
	}
	expired, cancel := context.WithCancel(ctx) // keeps Start from waiting on a fan-out worker
	cancel()
	v.Write = func(b *flv.Burst) error {
		if config == nil {
			start = b.Time
		} else if mustMove() && b == from.Start(expired) {
			return push.ErrMoved
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		pooled := backlog.NewBuffer(len(b.Bytes) + chunkOverhead)
		defer pooled.Release()
		buf = pooled.Bytes
		for _, t := range b.ConfigTags(config) {
			add(t)
		}
		config = b.Config
		for t := range flv.Tags(b.Bytes) {
			add(t)
		}
		b.Release()
		buf = c.pings.appendIfDue(buf)
		from.push.Sent(len(buf))
		return send(buf)
	}
	err := v.Stream(ctx, from.Start(ctx))
	if err == nil && len(ordered.held) > 0 {
		buf = nil
		ordered.flush()
		return send(buf)
	}
	return err
}

// withData returns a function that writes the tags of a packager to a server, together with the messages of data. That
// may be nil.
func withData(data *flv.DataRelay, write func(flv.Tag)) func(flv.Tag) {
	return func(t flv.Tag) {
		switch {
		case data == nil && t.Type == flv.Data:
			t.Body = append([]byte(flv.SetDataFrame), t.Body...)
		case t.Type == flv.Data:
			t.Body = data.Start(t.Body)
		case data != nil:
			for _, m := range data.Before(t) {
				write(m)
			}
		}
		write(t)
	}
}

func (c *client) writeBurst(chunks []byte) error {
	c.SetWriteDeadline(time.Now().Add(pushTimeout)) //nolint:errcheck // the write reports it
	defer c.SetWriteDeadline(time.Time{})           //nolint:errcheck // pings must be answered while the source is away
	_, err := c.Write(chunks)
	return err
}
