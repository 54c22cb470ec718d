package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/status"
)

var errNoRoute = errors.New("no route")

type mailQueue = collections.PriorityQueue[int, string, string]

func (s *site) mails(policy collections.JobPolicy, opts ...collections.Option) *mailQueue {
	q, err := collections.NewPriorityQueue[int, string, string](s.host().net, "mails", opts...)
	s.check(nil, err)
	s.check(q.SetPolicy(s.Context(), policy))
	return q
}

// takeMail adds a job and claims it.
func (s *site) takeMail(q *mailQueue, key int) *collections.Job[int, string, string] {
	s.check(q.Push(s.Context(), 0, fmt.Sprint(key), "hello"))
	job, err := q.Take(s.Context(), time.Hour)
	s.check(nil, err)
	return job
}

func (s *site) orders() *collections.Log[string] {
	l, err := collections.NewLog[string](s.host().net, "orders")
	s.check(nil, err)
	s.check(l.Append(s.Context(), "first"))
	return l
}

// failOrders leaves three of at most four dead letters in the worker group "billing".
func (s *site) failOrders() {
	l := s.orders()
	w := l.Workers("billing")
	s.check(nil, w.SetPolicy(s.Context(), collections.JobPolicy{MaxAttempts: 1, MaxFailed: 4}))
	for range 3 {
		s.check(l.Append(s.Context(), "order"))
		job, err := w.Take(s.Context(), time.Hour)
		s.check(nil, err)
		s.check(nil, job.Fail(s.Context(), errNoRoute))
	}
}

// unreadOrders appends kilobytes that the cursor "slow" does not read, to a log that keeps 1 MiB.
func (s *site) unreadOrders(kilobytes int) {
	l := s.orders()
	s.check(nil, l.SetRetention(s.Context(), collections.KeepBytes(1<<20)))
	s.run("", "log seek NETWORK orders oldest --cursor slow")
	for range kilobytes / 100 {
		s.check(l.Append(s.Context(), slices.Repeat([]string{strings.Repeat("x", 10_000)}, 10)...))
	}
}

func followQueueNotDraining(s *site) {
	q := s.mails(collections.JobPolicy{MaxAttempts: 1})
	s.takeMail(q, 0)
	s.check(q.Push(s.Context(), 0, "waiting", "hello"))
	time.Sleep(10 * time.Minute)
	s.watch()
	s.await(status.CodeQueueNotDraining)
	s.follow("taken", "queue jobs")
	s.check(q.Take(s.Context(), time.Hour))
	s.awaitEnd(status.CodeQueueNotDraining)
}

func followDeadLetters(s *site) {
	s.check(nil, s.takeMail(s.mails(collections.JobPolicy{MaxAttempts: 1}), 0).Fail(s.Context(), errNoRoute))
	s.failOrders()
	s.watch()
	s.await(status.CodeDeadLetters)
	s.follow("no route", "queue jobs")
	s.follow("no route", "log failed")
	s.run("", "queue retry-failed NETWORK mails")
	s.run("", "log purge-failed NETWORK orders billing")
	s.awaitEnd(status.CodeDeadLetters)
}

func followDeadLettersDropped(s *site) {
	q := s.mails(collections.JobPolicy{MaxAttempts: 1, MaxFailed: 1})
	for key := range 4 {
		s.check(nil, s.takeMail(q, key).Fail(s.Context(), errNoRoute))
		if key == 1 {
			s.await(status.CodeDeadLettersDropped)
			s.run("", "queue policy NETWORK mails --max-failed 10")
		}
	}
	s.until("three dead letters", func() bool { return q.Status().Jobs.Failed == 3 })
}

func followQueueBlocked(s *site) {
	q := s.mails(collections.JobPolicy{MaxAttempts: 1}, collections.Bounded(1))
	for key := range 2 {
		s.check(nil, s.takeMail(q, key).Fail(s.Context(), errNoRoute))
	}
	s.watch()
	time.Sleep(time.Minute) // The dashboard shows a note after a grace period.
	s.await(status.CodeQueueBlocked)
	s.follow("", "queue retry-failed")
	s.awaitEnd(status.CodeQueueBlocked)
	s.follow("", "queue purge-failed")
}

func followScheduleBlocked(s *site) {
	q := s.mails(collections.JobPolicy{MaxAttempts: 1}, collections.Bounded(1))
	job := s.takeMail(q, 0)
	s.run("", "queue set-schedule NETWORK mails digest hello --every 1m")
	time.Sleep(time.Minute)
	s.watch()
	s.await(status.CodeScheduleBlocked)
	s.follow(time.Now().UTC().Truncate(time.Minute).Format("2006-01-02T15:04"), "queue schedules")
	s.check(nil, job.Done(s.Context()))
	s.awaitEnd(status.CodeScheduleBlocked)
}

func followResultsDropped(s *site) {
	q := s.mails(collections.JobPolicy{ResultTTL: time.Hour, MaxResultBytes: 1 << 20})
	s.watch()
	for key := range 7 {
		job := s.takeMail(q, key)
		s.check(nil, job.SetResult(strings.Repeat("x", 250_000)))
		s.check(nil, job.Done(s.Context()))
		if key == 4 {
			s.await(status.CodeResultsDropped)
			s.follow("", "queue policy", "--max-result-bytes", "4194304")
		}
	}
	if n := q.Status().Jobs.ResultsDropped; n != 1 {
		s.Errorf("%d results were dropped, want 1", n)
	}
}

func followLogConsumerBehind(s *site) {
	s.unreadOrders(900)
	s.watch()
	s.await(status.CodeLogConsumerBehind)
	s.follow("", "log retention", "--keep-bytes", "4MiB")
	s.awaitEnd(status.CodeLogConsumerBehind)
	s.run("", "log retention NETWORK orders --keep-bytes 1MiB")
	s.await(status.CodeLogConsumerBehind)
	s.follow("", "log forget")
	s.awaitEnd(status.CodeLogConsumerBehind)
}

func followLogItemsLost(s *site) {
	s.unreadOrders(3000)
	s.watch()
	s.await(status.CodeLogItemsLost)
	s.follow("", "log seek")
	s.awaitEnd(status.CodeLogItemsLost)
}

func followLogWorkersLimited(s *site) {
	s.failOrders()
	s.watch()
	s.await(status.CodeLogWorkersLimited)
	s.follow("no route", "log failed")
	s.run("", "log retry-failed NETWORK orders billing")
	s.awaitEnd(status.CodeLogWorkersLimited)
}

func followSourcesNearLimit(s *site) {
	l := s.orders()
	var wg sync.WaitGroup
	for writer := range 1024 {
		wg.Go(func() {
			for i := range 48 {
				if _, err := l.AppendFrom(s.Context(), fmt.Sprint("p", writer*48+i), 1, ""); err != nil {
					s.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	s.await(status.CodeSourcesNearLimit)
	s.run("p0", "log sources NETWORK orders")
	s.run("", "log delete-source NETWORK orders p0")
	s.awaitEnd(status.CodeSourcesNearLimit)
}
