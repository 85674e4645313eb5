import { once } from 'node:events';
import { Client, ClientClosedError } from '@holdfast/client';
import { currentLease, HoldfastModule, Locked, Scheduled } from '@holdfast/client/nestjs';
import { type INestApplicationContext, Module, SetMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, Interval, ScheduleModule } from '@nestjs/schedule';
import { expect } from 'chai';
import { defer, firstValueFrom, lastValueFrom, Observable } from 'rxjs';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { feature } from '#support/features/feature.js';

const EVERY_SECOND = '* * * * * *';

feature('NestJS', (deployment) => {
  const apps: INestApplicationContext[] = [];
  afterEach(() => Promise.all(apps.splice(0).map((app) => app.close())));

  type Method = (...args: never[]) => unknown;

  /** Starts an application with one service, whose method has these decorators, outermost first. */
  async function start<Run extends Method>(decorators: MethodDecorator[], run: Run, finishWithinMs = 60_000) {
    class Service {
      declare readonly run: Run;
    }
    const method = { value: (...args: never[]) => run(...args), writable: true, configurable: true };
    Object.defineProperty(Service.prototype, 'run', Reflect.decorate(decorators, Service.prototype, 'run', method));
    class App {}
    const holdfast = HoldfastModule.forRootAsync({
      useFactory: () => ({ targets: deployment.address, finishWithinMs }),
    });
    Module({ imports: [holdfast, ScheduleModule.forRoot()], providers: [Service] })(App);
    const app = await NestFactory.createApplicationContext(App, { logger: false, abortOnError: false });
    apps.push(app);
    return { app, service: app.get(Service), client: app.get(Client) };
  }

  it('shares a job with schedule, and passes the tick and the lease to its method', async () => {
    const [name, options] = ['nest/shared', { cron: EVERY_SECOND, timeZone: 'Asia/Kolkata', catchUp: false }];
    const ticks: number[] = [];
    const run = async (at: Date): Promise<unknown> => currentLease().name === name && ticks.push(at.getTime());
    const { app } = await start([Scheduled(name, options)], run);
    await eventually(PATIENCE_MS, 'a run of the method', () => ticks[0]);
    const other = await deployment.connect();
    const call = other.schedule(name, options, (_, at) => ticks.push(at.getTime()));
    await eventually(PATIENCE_MS, 'three runs', () => ticks[2]);
    await Promise.all([app.close(), other.close({ finishWithinMs: PATIENCE_MS }), call]);
    expect(ticks).to.deep.equal([...new Set(ticks)]);
  });

  it("runs a job's method under its lock when the application calls it", async () => {
    const job = Scheduled('nest/by-hand', { cron: '0 3 29 2 *', timeZone: 'UTC', catchUp: false });
    const { service } = await start([job], async (_: Date) => currentLease().name);
    expect(await service.run(new Date())).to.equal('nest/by-hand');
  });

  it('refuses or reports a job whose schedule is missing, doubled or invalid', async () => {
    expect(() => Scheduled('nest/bad', { cron: undefined, timeZone: 'UTC' })).to.throw('cron is undefined');
    expect(() => Scheduled('nest/bad', undefined as never)).to.throw('everyMs');
    expect(() => Scheduled('nest/bad', { cron: '@daily', timeZone: 'UTC' } as never)).to.throw('catchUp is undefined');
    expect(() => Scheduled('nest/bad', { cron: '0 3 * * ? *', timeZone: 'UTC', catchUp: false })).to.throw('ambiguous');
    const job = Scheduled('nest/bad', { everyMs: 1_000 });
    for (const second of [job, Cron('0 3 1 1 *', { disabled: true }), Interval(60_000)])
      expect(await start([second, job], String).catch(String)).to.include('two schedules for Service.run');
    const errors: unknown[] = [];
    const onError = (error: unknown): unknown => errors.push(error);
    await start(
      [Scheduled('nest/bad', { cron: '@daily', timeZone: 'Europe/Munich', catchUp: false, onError })],
      String,
    );
    expect(String(await eventually(PATIENCE_MS, 'the error', () => errors[0]))).to.include('Europe/Munich');
  });

  it('runs a @Locked method under the lock that its arguments name, and keeps other metadata', async () => {
    const observer = await deployment.connect();
    const decorators = [Locked((id: string) => `nest/orders/${id}`), SetMetadata('role', 'admin')];
    const { service } = await start(decorators, async (id: string) => [
      currentLease().name,
      await observer.tryAcquire(`nest/orders/${id}`),
    ]);
    expect(await service.run('42')).to.deep.equal(['nest/orders/42', undefined]);
    expect(Reflect.getMetadata('role', service.run)).to.equal('admin');
    expect(await observer.tryAcquire('nest/orders/42')).to.include({ state: 'held' });
    expect(currentLease).to.throw('no current lease');
  });

  it("holds a @Locked method's lease until its Observable ends, and a new one for a later subscriber", async () => {
    const observer = await deployment.connect();
    const holder = async (): Promise<bigint | undefined> => (await observer.holders('nest/observed'))[0]?.token;
    const { service } = await start([Locked('nest/observed')], async () => {
      const { token } = currentLease();
      return defer(async () => [token, currentLease().token, await holder()]);
    });
    const source = await service.run();
    const [first, ...same] = await lastValueFrom(source);
    expect([...same, await holder()]).to.deep.equal([first, first, undefined]);
    const [, second, held] = await lastValueFrom(source);
    expect(second).to.equal(held).and.not.equal(first);
    await service.run();
    await observer.using('nest/observed', { waitMs: 10_000 }, () => undefined);
  });

  it('releases the lock of an Observable that is unsubscribed or fails, and stops one whose lease is lost', async () => {
    const signals: AbortSignal[] = [];
    let ended = 0;
    const run = (fails = false): Observable<number> =>
      new Observable((subscriber) => {
        signals.push(currentLease().signal);
        if (fails) subscriber.error(new Error('declined'));
        else subscriber.next(1);
        return () => {
          ended += 1;
        };
      });
    const declared: MethodDecorator = (...[prototype, key]) =>
      Reflect.defineMetadata('design:returntype', Observable, prototype, key);
    const { service } = await start([Locked('nest/endless', { waitMs: 10_000 }), declared], run);
    expect(await firstValueFrom(service.run())).to.equal(1);
    expect(await lastValueFrom(service.run(true)).catch(String)).to.equal('Error: declined');
    const limited = await start([Locked('nest/endless', { maxHoldMs: 1_000 }), declared], run);
    expect(await lastValueFrom(limited.service.run()).catch((error) => error)).to.include({ code: 'LEASE_LOST' });
    expect([ended, ...signals.map(({ aborted }) => aborted)]).to.deep.equal([3, true, true, true]);
  });

  it('runs the Observable of a @Scheduled method under its lease', async () => {
    const names: string[] = [];
    await start([Scheduled('nest/deferred', { everyMs: 1_000 })], () =>
      defer(async () => names.push(currentLease().name)),
    );
    expect(await eventually(PATIENCE_MS, 'a run', () => names[0])).to.equal('nest/deferred');
  });

  it('refuses a generator method', async () => {
    const generator: MethodDecorator = (...[, , method]) =>
      void Object.assign(method, {
        async *value() {
          yield 7;
        },
      });
    const { service } = await start([Locked('nest/generator'), generator], async () => 0);
    expect(await service.run().catch(String)).to.include('generator function refused: the body of Service.run');
  });

  it('lets running methods finish at shutdown, then closes the client', async () => {
    const locked = Locked('nest/closing');
    for (const decorator of [locked, Scheduled('nest/closing', { everyMs: 1_000 })]) {
      const [gate, states] = [new EventTarget(), [] as string[]];
      // The gate stays open, because a further tick that is due at the shutdown may still run.
      const opened = once(gate, 'open');
      let runs = 0;
      const run = async (): Promise<void> => {
        runs += 1;
        gate.dispatchEvent(new Event('started'));
        await opened;
        states.push(currentLease().state);
      };
      const started = once(gate, 'started');
      const { app, client, service } = await start([decorator], run);
      const called = decorator === locked ? service.run() : undefined;
      await started;
      const closed = app.close();
      const observer = await deployment.connect();
      expect(await observer.holders('nest/closing')).to.have.length(1);
      gate.dispatchEvent(new Event('open'));
      await Promise.all([called, closed]);
      expect([states, client.state]).to.deep.equal([Array(runs).fill('held'), 'closed']);
      expect(await observer.holders('nest/closing')).to.deep.equal([]);
    }
  });

  it("names the remedy when a method is called after the shutdown, and leaves the method's own error alone", async () => {
    const own = new ClientClosedError();
    for (const decorator of [
      Locked('nest/late'),
      Scheduled('nest/late', { cron: '0 3 29 2 *', timeZone: 'UTC', catchUp: false }),
    ]) {
      const { app, service } = await start([decorator], () => Promise.reject(own));
      expect(await service.run().catch((error: unknown) => error)).to.equal(own);
      await app.close();
      const refusal = await service.run().catch((error: unknown) => error);
      expect(refusal).to.be.instanceOf(ClientClosedError);
      expect(String(refusal)).to.match(/the client is closed.*close that worker in onModuleDestroy/);
    }
  });

  it('ends the lease of a method that outlasts finishWithinMs', async () => {
    const gate = new EventTarget();
    const run = (): Promise<unknown> => {
      gate.dispatchEvent(new Event('started'));
      return once(currentLease().signal, 'abort');
    };
    const { app, service } = await start([Locked('nest/stuck')], run, 50);
    const called = service.run().catch((error: unknown) => error);
    await once(gate, 'started');
    await app.close();
    expect(await called).to.include({ code: 'LEASE_LOST', how: 'closed' });
  });
});
