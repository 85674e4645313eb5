/** A NestJS application whose cron job runs on one replica. Start any number of copies. */
import { setTimeout as sleep } from 'node:timers/promises';
import { currentLease, HoldfastModule, Scheduled } from '@holdfast/client/nestjs';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';

const { HOLDFAST_SERVER = 'localhost:7420', SCHEDULE = '*/5 * * * * *' } = process.env;

@Injectable()
class Reports {
  @Scheduled('report', { cron: SCHEDULE, timeZone: 'UTC', catchUp: false })
  async send(): Promise<void> {
    const { signal, token } = currentLease();
    process.stdout.write(`process ${process.pid} starts a report, fencing token ${token}\n`);
    await sleep(500, undefined, { signal });
    process.stdout.write(`process ${process.pid} has sent the report\n`);
  }
}

@Module({
  imports: [HoldfastModule.forRoot({ targets: HOLDFAST_SERVER.split(',') })],
  providers: [Reports],
})
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['warn', 'error'] });
app.enableShutdownHooks();
