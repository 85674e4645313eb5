// Import after tsx. Removes the code that tsx emits to name each function at creation, since V8 already infers names.
import { registerHooks } from 'node:module';

const NAMING = 'var __name=(target,value)=>__defProp(target,"name",{value,configurable:true});';
const PLAIN = 'var __name=(target)=>target;';

registerHooks({
  load(url, context, nextLoad) {
    const loaded = nextLoad(url, context);
    const { source } = loaded;
    return typeof source === 'string' ? { ...loaded, source: source.replace(NAMING, PLAIN) } : loaded;
  },
});
