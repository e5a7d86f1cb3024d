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

	"weir/proxy"
	"weir/proxy/pathrule"
	"weir/proxy/textfile"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/format/media"
	"weir/splitter/internal/live"
	"weir/splitter/internal/push"
	"weir/splitter/internal/remux"
)

const (
	// pushTimeout is how long a server may take to accept a push, and then each write.
	pushTimeout = 15 * time.Second
	// maxPushDelay is the longest pause between attempts. A push that has lasted this long starts over without one.
	maxPushDelay = 15 * time.Second
	// conversionInterval is how often a push that lacks converted audio checks for it.
	conversionInterval = 2 * time.Second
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

// Secret implements push.SecretTarget.
func (t *pushTarget) Secret() string { return t.url.RequestURI() }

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
	defer func() { out.Leave() }()
	choice := t.audio
	for to := newEndpoint(t.url, t.tls); ; {
		c, err := dialPush(ctx, to)
		if err != nil {
			return err
		}
		if choice == "" && !c.takes(trackOf(out.Packager, media.Audio).Codec) {
			choice = live.AudioAAC
		}
		if chosen, _ := remux.FLV.In(f, string(choice)); chosen != out.PackagerOutput {
			next, err := openPackager(ctx, f, choice)
			if err != nil {
				c.Close()
				return err
			}
			out.Leave()
			out = next
		}
		p.Started()
		stream, tracks := &outgoing{Packager: out.Packager, push: p, isToWeir: c.isWeir()}, out.Select()
		unconverted := remux.FLV.ConversionErr(f, string(choice))
		stream.checkCodecs(tracks.Warning(), unconverted, t.addsSilence)
		if unconverted != nil && f.Converters().IsEnabled() {
			stream.canConvert = func() bool { return remux.FLV.ConversionErr(f, string(choice)) == nil }
		}
		tcURL, err := c.push(ctx, stream)
		if !errors.Is(err, errReconnect) {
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

var errReconnect = errors.New("the server has asked for a new connection")

// push sends a stream, and closes the connection. After a reconnect request, it returns errReconnect before the next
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
	err = c.sendBursts(sending, from, func() bool { return len(reconnect) > 0 })
	if errors.Is(err, errReconnect) {
		return <-reconnect, errReconnect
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
// mustMove reports true, it returns errReconnect at the burst with which a new connection would start.
func (c *client) sendBursts(ctx context.Context, from *outgoing, mustMove func() bool) error {
	var config *flv.Config
	var start uint32
	var buf []byte
	write := func(t flv.Tag) {
		if t.Type == flv.Data {
			t.Body = append(flv.EncodeAMF("@setDataFrame"), t.Body...)
		}
		buf = appendChunks(buf, t, c.stream, c.chunkSize)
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
	for b := from.Start(ctx); b != nil; b, buf = b.Next(ctx), buf[:0] {
		b = from.Skip(b)
		if config == nil {
			start = b.Time
		} else if mustMove() && b == from.Start(ctx) {
			return errReconnect
		}
		for _, t := range b.ConfigTags(config) {
			add(t)
		}
		config = b.Config
		for t := range flv.Tags(b.Bytes) {
			add(t)
		}
		c.SetWriteDeadline(time.Now().Add(pushTimeout)) //nolint:errcheck // the write reports it
		n, err := c.Write(buf)
		c.SetWriteDeadline(time.Time{}) //nolint:errcheck // pings must be answered while the source is away
		from.push.Sent(n)
		if err != nil {
			return err
		}
	}
	return nil
}
