package relay

import (
	"context"
	"time"

	"weir/proxy"
	"weir/proxy/sdp"
	"weir/proxy/wire"
)

// enter has the next origin play, gives it what the viewers have asked meanwhile,
// and makes it the sessions' place. Media comes from the first PLAY on.
func (m *migration) switchOver(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, m.old.relay.timeouts.migration)
	defer cancel()
	now := time.Now()
	for _, ms := range m.sessions {
		ms.session.beginSplice(now)
		m.install(ms)
	}
	for _, ms := range m.sessions {
		if !ms.session.playing.Load() {
			ms.session.saveResumeRange(m.sdp.Stored())
			continue
		}
		if err := m.play(ctx, ms); err != nil {
			return err
		}
	}
	return m.replayParked(ctx)
}

// play has a session go on.
func (m *migration) play(ctx context.Context, ms *migratingSession) error {
	ctx, cancel := context.WithTimeout(ctx, m.old.relay.timeouts.step)
	defer cancel()
	ms.session.mu.Lock()
	saved := ms.session.play.request
	ms.session.mu.Unlock()
	req := cloneRequest(saved)
	if ms.session.playhead.known && ms.session.needsPosition(m.sdp.Stored()) {
		setHeader(&req.Header, "Range", ms.session.position().String())
	}
	m.next.reader.isPlaying.Store(!ms.session.isUDP())
	heed := func(res *wire.Response) {
		if res.Code == 200 {
			ms.session.onPlay(m.next, req, res, false)
		}
	}
	_, err := m.roundTrip(ctx, &exchange{req: req, originSessionID: ms.id, onResponse: heed})
	return err
}

// install lets the next origin's media pass to the viewer.
func (m *migration) install(ms *migratingSession) {
	m.next.mu.Lock()
	defer m.next.mu.Unlock()
	rt := m.next.routes.Load()
	for i, t := range ms.tracks {
		has := &m.sdp.Media[t.index]
		if t.splicer != nil {
			t.splicer.gate.updateParamSets(t.media.Fmtp, has.Fmtp)
		}
		t.source.Store(&trackSource{m.next, ms.channels[i], t.splicer, sdp.Translate(&t.media, has)})
		m.next.channels[byte(ms.channels[i][0])], m.next.channels[byte(ms.channels[i][1])] = true, true
		rt = rt.with(t)
	}
	m.next.routes.Store(rt)
}

// settle ends the move: what has waited goes to the next origin first, in order.
func (m *migration) replayParked(ctx context.Context) error {
	for {
		ex, err := m.commit()
		if ex == nil {
			return err
		}
		ex.dropSetup()
		ex.transport, ex.upstream = "", m.next
		for _, ms := range m.sessions {
			if ms.session == ex.session {
				ex.originSessionID = ms.id
			}
		}
		switch err := m.next.forward(ctx, ex); {
		case err != nil && m.next.isClosed():
			ex.dropSetup()
			m.old.requeue([]*exchange{ex})
			return &migrationError{reasonRefused, err}
		case err != nil:
			ex.conn.refuse(ex, proxy.Refused(err))
		}
	}
}

// publish makes the next leg the sessions' place, unless something waits still,
// which it returns. What has ended meanwhile ends there, too.
func (m *migration) commit() (*exchange, error) {
	ex, ended, err := m.swap()
	for _, origin := range ended {
		m.next.teardownOrphan(origin)
	}
	return ex, err
}

func (m *migration) swap() (parked *exchange, ended []string, err error) {
	m.old.mu.Lock()
	defer m.old.mu.Unlock()
	if len(m.old.parked) > 0 {
		parked, m.old.parked = m.old.parked[0], m.old.parked[1:]
		return parked, nil, nil
	}
	m.next.mu.Lock()
	defer m.next.mu.Unlock()
	if m.next.err != nil {
		return nil, nil, &migrationError{reasonRefused, m.next.err}
	}
	for _, ms := range m.sessions {
		if ms.session.rebind(&originSession{m.next, ms.id}) {
			m.next.sessions[ms.id] = ms.session
			ms.session.keepalive.interval.Store(int64(ms.keepaliveInterval()))
		} else {
			ended = append(ended, ms.id)
			m.next.routes.Store(m.next.routes.Load().without(ms.session)) // its channels are others' now
		}
	}
	m.next.predecessor = nil
	clear(m.old.sessions)
	m.old.migrating, m.old.successor = false, m.next
	m.old.viewer.upstream.CompareAndSwap(m.old, m.next)
	return nil, ended, nil
}
