package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"
)

const (
	gapWarmUpPuts = 30
	gapFinalPuts  = 10
	maxGap        = time.Minute
)

// gap reports the longest time without an acknowledged put. It prints "writing" when the caller may disrupt the
// cluster, and ends when puts that began after the end of the standard input have succeeded.
//
// It never waits for a response. A put that a leader change drops would otherwise make the server's request timeout
// look like an outage.
func gap(o options) (report, error) {
	clients, err := dial(o)
	if err != nil {
		return report{}, err
	}
	disrupted, markDisrupted := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		markDisrupted()
	}()
	var (
		succeeded  = make(chan bool) // True if the put began after the disruption.
		ticks      = time.Tick(time.Second / time.Duration(o.rate))
		last       = time.Now()
		longest    time.Duration
		puts, late int
	)
	for late < gapFinalPuts {
		select {
		case <-ticks:
			if time.Since(last) > maxGap {
				return report{}, fmt.Errorf("no put has succeeded for %v; check that the cluster has a quorum", maxGap)
			}
			isLate := disrupted.Err() != nil
			go func() {
				if _, err := clients[0].Put(context.Background(), o.prefix, "v"); err == nil {
					succeeded <- isLate
				}
			}()
		case isLate := <-succeeded:
			if puts++; puts == gapWarmUpPuts {
				fmt.Println("writing")
			} else if puts > gapWarmUpPuts {
				longest = max(longest, time.Since(last))
			}
			if isLate {
				late++
			}
			last = time.Now()
		}
	}
	return report{Operations: puts, Gap: longest.Seconds() * 1000}, nil
}
