package moment_test

import (
	"testing"
	"time"
	"unsafe"

	"weir/proxy/sys/moment"
)

func TestTime(t *testing.T) {
	var m moment.Time
	if got := m.Load(); !got.IsZero() {
		t.Errorf("%v before anything was stored", got)
	}
	now := time.Now()
	m.Store(now)
	if got := m.Load(); !got.Equal(now) {
		t.Errorf("got %v for %v", got, now)
	}
	later := now
	*(*uint64)(unsafe.Pointer(&later)) += 3600 << 30 // step only the wall clock; see the layout of time.Time
	if got := later.Sub(m.Load()); later.Unix() != now.Unix()+3600 || got != 0 {
		t.Errorf("a clock that is set adds %v", got)
	}
	if was := m.Swap(time.Time{}); !was.Equal(now) || !m.Load().IsZero() {
		t.Errorf("was %v, is %v", was, m.Load())
	}
}
