/** How an application uses a library, as source text that sees the database's `url`. */
interface Library {
  /** The value of `db`. */
  readonly open: string;
  /** A function that runs a callback in a transaction. */
  readonly transaction: string;
  /** A function that runs a callback in a transaction on the pg connection `client`, if the library can. */
  readonly nested?: string;
  readonly close: string;
  readonly imports: string;
  /** Wrong arguments for `postgresRecords`, each with a part of its error. */
  readonly mistakes: Readonly<Record<string, string>>;
}

/** A pg pool that survives broken connections, whether they are idle or in use. */
const POOL = `new pg.Pool({ connectionString: url })
  .on('error', () => {})
  .on('connect', (client) => client.on('error', () => {}))`;

/** Source text that passes the statement to a tagged template. */
const tagged = (tag: string): string => `${tag}\`\${text}\``;

/** The libraries of the table in the ORM guide, by the text of their first column. */
export const LIBRARIES: Readonly<Record<string, Library>> = {
  'Prisma 6, 7': {
    imports:
      "import { PrismaPg } from '@prisma/adapter-pg'; import { PrismaClient } from '@prisma/client'; import pg from 'pg';",
    // With a pool of Prisma's own, `$disconnect` would wait forever for a connection that broke in a transaction.
    open: `new PrismaClient({ adapter: new PrismaPg(${POOL}) })`,
    transaction: 'db.$transaction',
    close: 'db.$disconnect()',
    mistakes: {
      db: 'adapter missing',
      '(text) => db.$executeRawUnsafe(text)': 'returned a row count',
      '(text) => db.$queryRaw(text as never)': 'is a tag function',
      [`(text) => ${tagged('db.$queryRaw')}`]: 'as a parameter',
    },
  },
  'Prisma 8': {
    imports: `import { prismaAdapter } from '@holdfast/client/postgres';
      import { defineContract, postgres15, postgresDriver } from '@prisma/orm-postgres/contract-builder';
      import postgres from '@prisma/orm-postgres/runtime';`,
    open: 'postgres({ url, contract: defineContract({ requiredCapabilities: [...postgres15, ...postgresDriver] }) })',
    transaction: 'db.transaction',
    close: 'db.close()',
    mistakes: { db: 'prismaAdapter(db)' },
  },
  'Drizzle 0.45': {
    imports:
      "import { sql } from 'drizzle-orm'; import { drizzle } from 'drizzle-orm/node-postgres'; import pg from 'pg';",
    open: `drizzle(${POOL})`,
    transaction: 'db.transaction',
    nested: 'drizzle(client).transaction',
    close: 'db.$client.end()',
    mistakes: { db: 'adapter missing', [`(text) => db.execute(${tagged('sql')})`]: 'as a parameter' },
  },
  'Kysely 0.28, 0.29': {
    imports: "import * as kysely from 'kysely'; import { sql } from 'kysely'; import pg from 'pg';",
    open: `new kysely.Kysely({
      dialect: new kysely.PostgresDialect({ pool: ${POOL} }),
      plugins: [new kysely.ParseJSONResultsPlugin(), new kysely.CamelCasePlugin()],
    })`,
    transaction: 'db.transaction().execute',
    // Version 0.29 requires `options`. The spread keeps the types of 0.28 from refusing it.
    nested: `new kysely.Kysely({
      dialect: new kysely.PostgresDialect({ pool: { ...{ options: {} }, connect: async () => client, end: async () => {} } }),
    }).transaction().execute`,
    close: 'db.destroy()',
    mistakes: { db: 'adapter missing', '(text) => sql.raw(text)': 'must execute its statement' },
  },
  'Knex 3': {
    imports: "import knex from 'knex';",
    open: "knex({ client: 'pg', connection: url, log: { warn: () => {} } })",
    transaction: 'db.transaction',
    nested: '((work: (tx: knex.Knex) => Promise<unknown>) => db.transaction(work, { connection: client }))',
    close: 'db.destroy()',
    mistakes: { db: 'adapter missing', '(text) => { db.raw(text); }': 'returned nothing' },
  },
  'TypeORM 0.3, 1': {
    imports: "import { DataSource } from 'typeorm';",
    open: "await new DataSource({ type: 'postgres', url }).initialize()",
    transaction: 'db.transaction',
    close: 'db.destroy()',
    mistakes: { "(text) => new DataSource({ type: 'postgres', url }).query(text)": 'Driver not Connected' },
  },
  'MikroORM 6, 7': {
    imports: "import { MikroORM } from '@mikro-orm/postgresql';",
    open: `await MikroORM.init({
      clientUrl: url,
      discovery: { warnWhenNoEntities: false },
    })`,
    transaction: 'db.em.fork().transactional',
    close: 'db.close()',
    mistakes: { 'db.em': 'adapter missing' },
  },
  'Sequelize 6': {
    imports: "import { Sequelize } from 'sequelize';",
    open: 'new Sequelize(url, { logging: false })',
    transaction: 'db.transaction',
    close: 'db.close()',
    mistakes: { '(text) => db.query(text, { plain: true })': 'returned no rows' },
  },
  'postgres.js 4.4': {
    imports: "import postgres from 'postgres';",
    open: 'postgres(url, { onnotice: () => {} })',
    transaction: 'db.begin',
    close: 'db.end()',
    mistakes: {
      db: 'adapter missing',
      '(text) => db(text)': 'NOT_TAGGED_CALL',
      [`(text) => ${tagged('db')}`]: 'as a parameter',
    },
  },
};
