//go:build e2e

package soak

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

type action string

const (
	reload  action = "reload"
	api     action = "api" // changes sources, bans, ladders and tokens
	upgrade action = "upgrade"
	retire  action = "retire" // SIGTERM to an edge's old processes
	stop    action = "stop"
	kill    action = "kill"
	freeze  action = "freeze"
	die     action = "die" // the primary encoders of a group of streams
	hang    action = "hang"
)

// deck has each action as often as it comes in one round of a seeded plan.
var deck = []action{reload, api, upgrade, upgrade, retire, stop, kill, freeze, die, die, hang}

// groups is the number of groups of streams. A stream's group is its ID modulo that.
const groups = 5

// A step is a planned event.
type step struct {
	at     time.Duration
	action action
	target int           // an edge or a group
	length time.Duration // of a failure
}

// String returns the step as in -script.
func (s step) String() string {
	return fmt.Sprintf("%g=%s:%d:%g", s.at.Seconds(), s.action, s.target, s.length.Seconds())
}

func (s step) is(actions ...action) bool { return slices.Contains(actions, s.action) }

var stepPattern = regexp.MustCompile(`^(\d+\.?\d*)=(\w+):(\d)(?::(\d+\.?\d*))?$`)

func parseScript(script string) (plan []step, err error) {
	for text := range strings.FieldsFuncSeq(script, func(r rune) bool { return r == ',' }) {
		m := stepPattern.FindStringSubmatch(text)
		if m == nil || !slices.Contains(deck, action(m[2])) {
			return nil, fmt.Errorf("-script %q: want SECOND=ACTION:TARGET[:SECONDS], with one of %v", text, deck)
		}
		at, _ := time.ParseDuration(m[1] + "s")
		length, _ := time.ParseDuration(m[4] + "s") // 0 if it is missing
		plan = append(plan, step{at, action(m[2]), atoi(m[3]), length})
	}
	return plan, nil
}

// seededPlan returns an event for about every 30 s. Edge 0 keeps its process, so that leaks add up. With -old, the
// plan starts with an upgrade of each edge.
func seededPlan(edges int, length time.Duration) (plan []step) {
	const rest = 25 * time.Second
	r, upgraded := newRand(1), 0
	at := rest + 5*time.Second
	for i := 0; *old != "" && i < edges; i++ {
		plan, at = append(plan, step{at: at, action: upgrade, target: i}), at+rest
	}
	for {
		for _, i := range r.Perm(len(deck)) {
			s := step{at: at, action: deck[i], target: r.IntN(edges)}
			switch {
			case s.is(die, hang):
				s.target = r.IntN(groups)
			case s.is(retire):
				s.target = upgraded
			case s.is(upgrade, stop, kill):
				s.target = 1 + r.IntN(edges-1)
			}
			if s.is(upgrade) {
				upgraded = s.target
			}
			if s.is(stop, kill, freeze, die, hang) {
				s.length = pick[time.Duration](r, 2, 4, 8, 12) * time.Second
			}
			at += s.length + rest + time.Duration(r.IntN(10))*gop/10
			if at > length {
				return plan
			}
			plan = append(plan, s)
		}
	}
}

// An event is a step that has begun.
type event struct {
	step
	start, end time.Duration
	edge       *edge      // nil if it is at the encoders
	processes  []*process // that it acts on
	encoders   []*encoder // that it stops, or that publish to those processes
}

func (b *testbed) newEvent(s step) *event {
	ev := &event{step: s, start: b.now(), end: forever}
	if !s.is(die, hang) {
		ev.edge = b.edges[s.target%len(b.edges)]
		isSpared := func(p *process) bool { return s.is(retire) && !p.isOld.Load() }
		ev.processes = slices.DeleteFunc(ev.edge.alive(), isSpared)
	}
	for _, stream := range b.streams {
		for _, e := range stream.encoders {
			isPrimary := e.index == 0 && (e.isPulled() || e.isPublisher())
			isInGroup := ev.edge == nil && e.stream.id%groups == s.target
			if isPrimary && isInGroup || slices.Contains(ev.processes, e.process.Load()) {
				ev.encoders = append(ev.encoders, e)
			}
		}
	}
	return ev
}

// apply returns when the event is over.
func (b *testbed) apply(s step) {
	ev := b.newEvent(s)
	defer b.begin(ev)()
	wait := func() { b.sleepUntil(b.now() + s.length) }
	switch e := ev.edge; s.action {
	case reload:
		e.reloads++
		e.configure()
		e.do(http.MethodPost, "/api/v1/config/reload", "")
	case api:
		b.changeState(e)
	case upgrade:
		e.install(b.binary)
		if pid := numberAfter(e.do(http.MethodPost, "/upgrade", ""), `"pid":`); pid != 0 {
			e.current.Load().isOld.Store(true)
			go e.current.Load().watchExit(b.ctx)
			e.adopt(pid)
		}
	case retire:
		e.end(ev.processes, syscall.SIGTERM)
	case stop, kill:
		e.isUp.Store(false)
		e.end(ev.processes, map[action]syscall.Signal{stop: syscall.SIGTERM, kill: syscall.SIGKILL}[s.action])
		wait()
		e.start()
		e.awaitReady()
	case freeze:
		e.isUp.Store(false)
		signalAll(ev.processes, syscall.SIGSTOP)
		wait()
		signalAll(ev.processes, syscall.SIGCONT)
		e.isUp.Store(true)
	case die, hang:
		ev.setEncoders(s.is(die), s.is(hang))
		wait()
		ev.setEncoders(false, false)
	}
}

func (ev *event) setEncoders(isDead, isHung bool) {
	for _, e := range ev.encoders {
		e.isDead.Store(isDead)
		e.isHung.Store(isHung)
	}
}

// changeState adds, changes and removes shared state, each at another edge.
func (b *testbed) changeState(first *edge) {
	second, third := b.upEdge(first.index+1), b.upEdge(first.index+2)
	path := fmt.Sprint("/idle/a", b.now().Milliseconds())
	first.do(http.MethodPut, "/api/v1/sources"+path, `{"always":true,"url":"`+b.servers.idleCamera+`/none"}`)
	first.do(http.MethodPut, "/api/v1/bans/192.0.2.1?for=5s", "")
	first.do(http.MethodPut, "/api/v1/ladders/idle/ladder", `{"members":["`+b.streams[0].path+`","/live/none"]}`)
	first.do(http.MethodDelete, "/api/v1/tokens/"+b.sign("-path", path), "")
	b.sleepUntil(b.now() + time.Second)
	second.do(http.MethodPatch, "/api/v1/sources"+path, `{"name":"other"}`)
	second.do(http.MethodDelete, "/api/v1/ladders/idle/ladder", "")
	third.do(http.MethodDelete, "/api/v1/sources"+path, "")
}
