package verdict_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/policy/verdict"
)

var anna = verdict.Key{Credentials: "token=anna", Scope: "/live/a"}

func TestPlayingViewerIsRenewedInTime(t *testing.T) {
	for seconds, most := range map[time.Duration]int{1: 11, 2: 11, 6: 13, 10: 15, 20: 15} {
		synctest.Test(t, func(t *testing.T) {
			table, renewals := verdict.NewTable(), 0
			table.Accept(anna, time.Now().Add(verdict.TTL))
			for range 300 / seconds {
				time.Sleep(seconds * time.Second)
				if _, ok := table.Use(anna); !ok {
					t.Fatalf("a viewer with a request every %d s has to wait", seconds)
				}
				if end := table.BeginRenewal(anna); end != nil {
					renewals++
					table.Accept(anna, time.Now().Add(verdict.TTL))
					end()
				}
			}
			if renewals > most {
				t.Errorf("a request every %d s costs %d renewals in five minutes, want %d", seconds, renewals, most)
			}
		})
	}
}

func TestGraceIsForAcceptedViewers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := verdict.NewTable()
		if table.Fail(anna) {
			t.Error("a new viewer gets in")
		}
		table.Accept(anna, time.Now().Add(verdict.TTL))
		time.Sleep(verdict.TTL)
		if _, ok := table.Use(anna); ok || table.BeginRenewal(anna) != nil {
			t.Error("an expired verdict admits before the origin has failed")
		}
		expired := time.Now()
		for table.Fail(anna) {
			if _, ok := table.Use(anna); !ok {
				t.Fatal("the viewer waits for a failed origin")
			}
			time.Sleep(time.Second)
		}
		if _, ok := table.Use(anna); ok || time.Since(expired) != verdict.Grace {
			t.Errorf("the grace has lasted %v; admitted after it: %v", time.Since(expired), ok)
		}
		table.Accept(anna, time.Now().Add(verdict.TTL))
		table.Revoke(anna)
		if table.Fail(anna) {
			t.Error("a refused viewer gets in")
		}
	})
}

func TestTableIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, renewals := verdict.NewTable(), 0
		for i := range verdict.MaxEntries + 10 {
			k := verdict.Key{Credentials: fmt.Sprint(i)}
			table.Accept(k, time.Now().Add(time.Second))
			if table.BeginRenewal(k) != nil {
				renewals++
			}
		}
		if table.Len() != verdict.MaxEntries || renewals != verdict.MaxRenewals {
			t.Errorf("%d verdicts and %d renewals", table.Len(), renewals)
		}
	})
}
