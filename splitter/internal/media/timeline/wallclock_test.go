package timeline

import (
	"reflect"
	"testing"
	"time"
)

func TestMapper(t *testing.T) {
	const s, frame, segment = time.Second, 40 * time.Millisecond, 2 * time.Second
	type duration = time.Duration
	for name, c := range map[string]struct {
		arrival   func(at duration) duration
		stretches bool
		gaps      int64
	}{
		"quartz drift": {arrival: func(at duration) duration { return at + at/1000 }},
		"slow bursts": {arrival: func(at duration) duration {
			return max((at+4*s).Truncate(6*s)+(at+4*s)%(6*s)/3, at)
		}},
		"stall": {arrival: func(at duration) duration {
			return max(at, min(at/(11*s), 1)*(15*s+(at-11*s)/2))
		}},
		"pause":      {arrival: func(at duration) duration { return at + min(at/(11*s), 1)*8*s }, gaps: 1},
		"fast clock": {arrival: func(at duration) duration { return at * 25 / 30 }, stretches: true},
		"slow clock": {arrival: func(at duration) duration { return at * 25 / 21 }, stretches: true},
		"backlog":    {arrival: func(at duration) duration { return max(at/10, at-18*s) }, stretches: true},
		"file":       {arrival: func(at duration) duration { return at / 100 }, stretches: true},
	} {
		t.Run(name, func(t *testing.T) {
			var m Mapper
			var last Span
			began, stretches := time.Now(), false
			for at := frame; at <= 200*s; at += frame {
				m.Observe(at, began.Add(c.arrival(at)))
				if at%segment != 0 {
					continue
				}
				span := m.Span(at-segment, segment)
				hole := span.Zero.Sub(last.Zero) - last.Stretch
				if at > segment && span.Gaps == last.Gaps && hole.Abs() > maxSlew {
					t.Fatalf("the segment up to %v starts %v after the previous one", at, hole)
				}
				if at > segment && !reflect.DeepEqual(m.Span(at-2*segment, segment), last) {
					t.Fatalf("a date has changed at %v", at)
				}
				last, stretches = span, stretches || span.Stretch != 0
			}
			lead := last.Zero.Add(200*s+last.Stretch).Sub(began) - c.arrival(200*s-frame)
			if lead > maxLead+2*frame || lead < -maxLag-datePeriod || stretches != c.stretches || last.Gaps != c.gaps {
				t.Errorf("ends %v after the arrival, with %d gaps; stretched: %v", lead, last.Gaps, stretches)
			}
		})
	}
}
