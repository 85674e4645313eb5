import { setTimeout as elapsed } from 'node:timers/promises';
import { credentials, Metadata, type ServiceError, status } from '@grpc/grpc-js';
import { AdminServiceClient } from '@holdfast/protocol';
import { PATIENCE_MS } from './deadline.js';

const RETRY_MS = 50;
/** On a slow machine the quarantine may already be over, which makes initialization unnecessary. */
const VOTED = /already voted/;

/** Initializes a new cluster like `holdfast admin init`, which skips the quarantine. */
export async function declareNewCluster(target: string, token?: string): Promise<void> {
  const admin = new AdminServiceClient(target, credentials.createInsecure());
  const metadata = new Metadata();
  if (token !== undefined) metadata.set('authorization', `Bearer ${token}`);
  const deadlineMs = performance.now() + PATIENCE_MS;
  try {
    for (;;) {
      const refused = await new Promise<ServiceError | null>((resolve) => {
        admin.initCluster({}, metadata, resolve);
      });
      if (refused === null || VOTED.test(refused.details)) return;
      const early = refused.code === status.FAILED_PRECONDITION || refused.code === status.UNAVAILABLE;
      if (!early || performance.now() > deadlineMs) throw refused;
      await elapsed(RETRY_MS);
    }
  } finally {
    admin.close();
  }
}
