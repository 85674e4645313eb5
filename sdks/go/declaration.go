package holdfast

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"holdfast/internal/unary"
)

// A failed declaration is repeated after one to two times this.
const declarationRetry = 2 * time.Minute

// keepDeclared tells the servers a job's schedule now and then daily, so that they notice if the job stops. Nothing
// waits for it, and a failure has no effect but a later try.
func (c *Client) keepDeclared(ctx context.Context, name string, job Job, pause func(context.Context, time.Duration)) {
	request := map[string]string{
		"namespace": c.namespace, "name": name, "cron": job.Cron, "timeZone": job.TimeZone,
		"everyMs": fmt.Sprint(job.Every.Milliseconds()), "sinceMs": fmt.Sprint(job.CatchUp.Since.UnixMilli()),
	}
	declare := unary.Call{Service: "ScheduleService", Method: "DeclareJob", Response: &struct{}{}}
	declare.Request = func() any { return request }
	for ctx.Err() == nil {
		if c.transport.TryInBackground(ctx, declare) {
			pause(ctx, 24*time.Hour)
		} else {
			pause(ctx, declarationRetry+rand.N(declarationRetry))
		}
	}
}
