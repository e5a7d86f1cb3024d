package origintest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"

	"github.com/bluenviron/gortsplib/v4"
	"go.uber.org/zap"

	"weir/proxy/sys/udp"
)

// An originInstance simulates one origin process, from binding its sockets until its connections have ended. Each
// Revive creates a new one.
type originInstance struct {
	rtsp, http *listener // http is nil without Options.HTTP
	udp        *udp.Pair // nil without UDP
	server     *gortsplib.Server
	streams    []*stream
	handler    *rtspHandler
	live       *liveSource
	files      http.Handler
	log        *zap.Logger
}

// newInstance creates an instance and binds its sockets.
func newInstance(o *Origin) (*originInstance, error) {
	names := &ssrcPatcher{}
	l := &originInstance{
		live: &liveSource{clip: o.clip, start: o.opt.Start, faults: &o.faults, ssrcs: names,
			packetizers: newPacketizers(o.clip)},
		handler: &rtspHandler{opt: &o.opt, clip: o.clip, seen: &o.counters, faults: &o.faults, ssrcs: names,
			streams: map[string]*stream{}},
		files: fileHandler(&o.opt, &o.counters),
		log:   o.opt.Log,
	}
	if err := l.bind(o); err != nil {
		l.closeListeners()
		return nil, err
	}
	l.server = &gortsplib.Server{
		Handler:                  l.handler,
		RTSPAddress:              l.rtsp.Addr().String(),
		Listen:                   l.listen,
		DisableRTCPSenderReports: true,
		WriteQueueSize:           4096, // large, so that a busy machine drops no packets
	}
	if l.udp != nil {
		l.server.UDPRTPAddress = l.udp.RTP.LocalAddr().String()
		l.server.UDPRTCPAddress = l.udp.RTCP.LocalAddr().String()
		l.server.ListenPacket = l.listenPacket
	}
	return l, nil
}

func (i *originInstance) bind(o *Origin) (err error) {
	if i.rtsp, err = listen(o.opt.Addr); err != nil {
		return fmt.Errorf("bind RTSP: %w", err)
	}
	// The listener terminates TLS, because gortsplib would also enable SRTP.
	i.rtsp.tls, i.rtsp.muted = o.opt.TLS, &o.faults.muted
	i.rtsp.accepted = func() { o.counters.update(func(c *Counts) { c.Connections++ }) }
	i.rtsp.patch, i.rtsp.wholeFrames = i.live.ssrcs.patch, o.opt.WholeFrames
	if o.opt.HTTP != "" {
		if i.http, err = listen(o.opt.HTTP); err != nil {
			return fmt.Errorf("bind HTTP: %w", err)
		}
		i.http.muted = &o.faults.muted
	}
	if o.opt.UDP {
		i.udp, err = udp.Listen(net.UDPAddr{IP: i.rtsp.Addr().(*net.TCPAddr).IP})
	}
	return err
}

// listenPacket is gortsplib's ListenPacket hook. It returns the socket that is already bound to addr.
func (i *originInstance) listenPacket(_, addr string) (net.PacketConn, error) {
	if addr == i.server.UDPRTCPAddress {
		return i.udp.RTCP, nil
	}
	return i.udp.RTP, nil
}

// listen is gortsplib's Listen hook. It creates the streams, which need a partly started server and must exist before
// the first connection.
func (i *originInstance) listen(_, _ string) (net.Listener, error) {
	if err := i.addStreams(); err != nil {
		i.closeStreams()
		return nil, err
	}
	return i.rtsp, nil
}

func (i *originInstance) addStreams() error {
	for path, which := range map[string][]int{
		clockPath: {video, audio}, "/live/video": {video}, "/live/radio": {audio},
		vodPath: {video, audio},
	} {
		s, err := newStream(i.server, i.live.clip, which...)
		if err != nil {
			return err
		}
		i.streams = append(i.streams, s)
		i.handler.streams[path] = s
		if path == vodPath {
			err = s.makeVOD()
		} else {
			i.live.add(s)
		}
		if err != nil {
			return err
		}
	}
	for _, path := range i.handler.opt.Live {
		i.handler.streams[path] = i.handler.streams[clockPath]
	}
	return nil
}

func (i *originInstance) closeStreams() {
	for _, s := range i.streams {
		s.Close()
	}
}

// run serves until ctx is done or the instance is killed.
func (i *originInstance) run(ctx context.Context) error {
	if err := i.server.Start(); err != nil {
		i.closeListeners()
		return fmt.Errorf("start RTSP: %w", err)
	}
	i.log.Info("origin listening", zap.Stringer("addr", i.rtsp.Addr()))
	ctx, cancel := context.WithCancel(ctx)
	var work sync.WaitGroup
	work.Go(func() {
		<-ctx.Done()
		i.closeListeners()
	})
	work.Go(func() { i.live.pace(ctx) })
	work.Go(i.serveFiles)

	err := i.server.Wait() // returns once the listener and all connections are closed
	cancel()
	work.Wait()
	i.closeStreams()
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// closeListeners closes the bound sockets, which makes the servers close their connections.
func (i *originInstance) closeListeners() {
	for _, s := range []*listener{i.rtsp, i.http} {
		if s != nil {
			s.Close()
		}
	}
	i.udp.Close()
}

// kill resets all connections and then closes the listeners.
func (i *originInstance) kill() {
	for _, s := range []*listener{i.rtsp, i.http} {
		if s != nil {
			s.kill()
		}
	}
	i.closeListeners()
}
