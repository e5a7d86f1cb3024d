package cache

import (
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
)

// A RAM tier that does not fit the machine is reduced, with a warning.
func TestMemoryFitsTheMachine(t *testing.T) {
	f := func(requested, machine, want proxy.Bytes) {
		t.Helper()
		core, lines := observer.New(zap.WarnLevel)
		o := Options{Memory: requested}
		o.capMemory(int64(machine), zap.New(core))
		if o.Memory != want || lines.Len() > 0 != (want != requested) {
			t.Errorf("%v on a machine of %v: %v with %d warnings, want %v", requested, machine, o.Memory,
				lines.Len(), want)
		}
	}
	f(512<<20, 8<<30, 512<<20)
	f(512<<20, 1<<30, 512<<20)
	f(512<<20, 512<<20, 256<<20)
	f(512<<20, 100<<20, 50<<20)
	f(56<<30, 64<<30, 56<<30)
	f(64<<30, 64<<30, 56<<30)
	f(512<<20, 1<<20, 4<<20)
	f(512<<20, 0, 512<<20) // memory size unknown
	f(0, 1<<20, 0)
}
