// Turns a .proto file into the JSON that src/util/net/proto-file.ts reads, so that no command has to parse it.
import protobuf from 'protobufjs';

const nameOf = (object) => object.fullName.slice(1);
const isType = (object) => object instanceof protobuf.Type || object instanceof protobuf.Enum;
const outermost = (type) => (isType(type.parent) ? outermost(type.parent) : type);
const withInner = (object) => [object, ...(object.nestedArray ?? []).flatMap(withInner)];

export function describeProto(path) {
  const all = withInner(new protobuf.Root().loadSync(path, { keepCase: true }));
  const types = all.filter((one) => isType(one) && outermost(one) === one);
  const services = all.filter((one) => one instanceof protobuf.Service);
  return {
    types: Object.fromEntries(types.map((type) => [nameOf(type), describeType(type)])),
    services: Object.fromEntries(services.map((one) => [nameOf(one), one.methodsArray.map(describeMethod)])),
  };
}

function describeType(type) {
  const used = withInner(type)
    .flatMap(({ fieldsArray = [] }) => fieldsArray)
    .flatMap(({ resolvedType }) => (resolvedType ? nameOf(outermost(resolvedType)) : []));
  return { package: nameOf(type.parent), nested: { [type.name]: type.toJSON() }, needs: [...new Set(used)] };
}

function describeMethod(method) {
  return {
    name: method.name,
    request: nameOf(method.resolvedRequestType),
    response: nameOf(method.resolvedResponseType),
    requestStream: method.requestStream === true,
    responseStream: method.responseStream === true,
  };
}
