package admission

import (
	"encoding/binary"
	"net/netip"
	"testing"
	"time"

	"github.com/gaissmai/bart"

	"weir/proxy/proxytest"
)

// At maxManualBans, existing bans can still be extended, and new ones fit once others have expired.
func TestManualBansAreBounded(t *testing.T) {
	start := time.Unix(1e9, 0)
	address := func(n int) netip.Prefix {
		return netip.PrefixFrom(netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, 10<<24+uint32(n)))), 32)
	}
	all := &bart.Table[*manualBan]{}
	for n := range maxManualBans {
		all.Insert(address(n), &manualBan{until: start.Add(time.Minute)})
	}
	b := &manualBans{}
	b.table.Store(all)
	if b.add(address(maxManualBans), time.Hour, start) == nil {
		t.Error("there is one too many")
	}
	proxytest.Must(t, b.add(address(7), time.Hour, start))
	b.expire(start.Add(time.Minute))
	if list, _ := b.list(10, start); len(list) != 1 || list[0].Address != "10.0.0.7" || list[0].Left != 3600 {
		t.Errorf("after a minute there are %+v", list)
	}
	proxytest.Must(t, b.add(address(maxManualBans), time.Hour, start))
	b.expire(start.Add(time.Hour))
	if b.table.Load() != nil {
		t.Error("after an hour there is still a table to look into")
	}
}
