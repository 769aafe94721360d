// recipe_postgresjs.js: runs a transaction on the present leader.
const { default: postgres } = require('postgres')

// The timeouts end the wait for a lost or frozen server.  query_timeout must be longer than the longest statement.
const sql = postgres(process.env.DATABASE, { query_timeout: 10, cancel_timeout: 0.5 }) // pg_quorum uri --format=postgresjs

const ended = (error) => /^(08...|57P..|25006|CONNECT.*|QUERY_TIMEOUT|E[A-Z]{3,})$/.test(error.code)

/** Run work(sql) in a transaction; again on a new connection when this one has ended. */
async function transaction(work, limit = 30000) {
  const until = Date.now() + limit
  for (;;) {
    try {
      return await sql.begin(work)
    } catch (error) {
      if (!ended(error) || Date.now() > until) throw error
      await new Promise((resolve) => setTimeout(resolve, 50))
    }
  }
}
